//go:build helm

package k8s

import (
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/pyro-cluster/pyro-cluster/acl"
)

// chart is the folder of the chart, which Helm, Argo CD and Flux read as it is.
const chart = "./chart"

// trial lets the chart render without credentials.
const trial = "--set=insecure=true"

// helm runs Helm with settings of its own, not those of whoever runs the test.
func helm(t *testing.T, args ...string) (string, error) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "helm", args...)
	home := t.TempDir()
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + home, "KUBECONFIG=" + filepath.Join(home, "none")}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func install(t *testing.T, chart, release string, flags ...string) *manifests {
	t.Helper()
	out, err := helm(t, append([]string{"template", release, chart}, flags...)...)
	if err != nil {
		t.Fatalf("%v: %v\n%s", flags, err, out)
	}
	m := &manifests{}
	if err := m.decode([]byte(strings.TrimPrefix(out, "---\n"))); err != nil {
		t.Fatalf("%v: %v\n%s", flags, err, out)
	}
	return m
}

// checkRefusals checks that each row's values, after the common ones, fail with the row's text.
func checkRefusals(t *testing.T, chart, common string, rows map[string]string) {
	t.Helper()
	for values, want := range rows {
		if out, err := helm(t, "template", "names", chart, "--set", common, "--set", values); err == nil || !strings.Contains(out, want) {
			t.Errorf("%s: got %v and %q, want an error with %q", values, err, out, want)
		}
	}
}

// first returns a custom resource of a kind, or nil.
func (m *manifests) first(kind string) *custom {
	for _, c := range m.customs {
		if c.Kind == kind {
			return c
		}
	}
	return nil
}

// same reports whether two installs have the same objects.  Helm may order the Services in another
// way.
func (m *manifests) same(other *manifests) bool {
	for _, s := range m.services {
		found := false
		for _, o := range other.services {
			found = found || reflect.DeepEqual(s, o)
		}
		if !found {
			return false
		}
	}
	return len(m.services) == len(other.services) && reflect.DeepEqual(m.statefulSets, other.statefulSets) &&
		reflect.DeepEqual(m.budgets, other.budgets) && reflect.DeepEqual(m.policies, other.policies)
}

// TestChart: with the values of each row, the chart installs what the kustomization does.
func TestChart(t *testing.T) {
	t.Parallel()
	files, err := rendered()
	if err != nil {
		t.Fatal(err)
	}
	if out, err := helm(t, "lint", "--strict", chart, trial); err != nil {
		t.Errorf("lint: %v\n%s", err, out)
	}
	for path, values := range map[string]string{
		"base":                  "replicas=3",
		"overlays/backups":      "backups.enabled=true",
		"overlays/single":       "replicas=1",
		"overlays/tls-optional": "tls.mode=optional",
		"overlays/tls":          "tls.mode=required",
	} {
		t.Run(path, func(t *testing.T) {
			t.Parallel()
			want := &manifests{}
			if err := want.decode(files[path]); err != nil {
				t.Fatal(err)
			}
			if got := install(t, chart, "broker", trial, "--set", values); !got.same(want) {
				t.Errorf("%s: the chart installs other objects:\n%+v\nwant those of %s:\n%+v", values, got.statefulSets, path, want.statefulSets)
			}
		})
	}
}

// TestChartOptions compares the objects that the chart installs only on request with their manifests.
func TestChartOptions(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"podmonitor.yaml", "restore/claim.yaml", "restore/job.yaml"} {
		want, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		got, err := helm(t, "template", "broker", chart, trial, "--set", "podMonitor.enabled=true,restore.from=/backups", "--show-only", "templates/"+path)
		if err != nil {
			t.Fatalf("%s: %v\n%s", path, err, got)
		}
		if !reflect.DeepEqual(specOf(t, []byte(got)), specOf(t, want)) {
			t.Errorf("the chart installs\n%s\nwant the spec of %s:\n%s", got, path, want)
		}
	}
}

func specOf(t *testing.T, manifest []byte) map[string]any {
	t.Helper()
	var object struct{ Spec map[string]any }
	if err := yaml.Unmarshal(manifest, &object); err != nil || len(object.Spec) == 0 {
		t.Fatalf("got no spec and the error %v from\n%s", err, manifest)
	}
	return object.Spec
}

// TestChartArchive checks that "make chart" packs the whole folder, and sets the versions.
func TestChartArchive(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cmd := exec.CommandContext(t.Context(), "go", "run", "./internal/release/mkchart", "-o", dir, "-version", "1.2.3.dev0")
	cmd.Dir = "../.."
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("mkchart: %v\n%s", err, out)
	}
	archive := filepath.Join(dir, "pyro-cluster-1.2.3-dev0.tgz")

	described, err := helm(t, "show", "chart", archive)
	for _, want := range []string{"\nversion: 1.2.3-dev0\n", "\nappVersion: 1.2.3.dev0\n"} {
		if err != nil || !strings.Contains(described, want) {
			t.Errorf("got %v and %q, want a description with %q", err, described, want)
		}
	}
	values := []string{"--values", "testdata/values.yaml", "--set", "restore.from=/backups"}
	got := install(t, archive, "names", values...)
	want := install(t, chart, "names", values...)
	if !reflect.DeepEqual(got, want) {
		t.Errorf("the archive installs\n%+v\nwant the objects of the folder:\n%+v", got, want)
	}
}

// TestChartValues sets all that the chart has, and checks the result by the rules for the
// manifests.
func TestChartValues(t *testing.T) {
	t.Parallel()
	m := install(t, chart, "names", trial, "--set", "replicas=5,storage.size=20Gi,storage.class=fast,resources.limits.memory=2Gi,args={--profile=lan,--log-level=warn},"+
		"imagePullSecrets[0].name=registry,nodeSelector.disk=ssd,tolerations[0].key=names,tls.mode=required,tls.secret=certificates")
	for _, problem := range check(m) {
		t.Error(problem)
	}
	s := m.statefulSets[0]
	claim, pod := s.Spec.VolumeClaimTemplates[0].Spec, m.pod()
	given := flags(m.node())
	if s.Name != "names" || *s.Spec.Replicas != 5 || given["profile"] != "lan" || given["log-level"] != "warn" ||
		claim.Resources.Requests.Storage().String() != "20Gi" || claim.StorageClassName == nil || *claim.StorageClassName != "fast" ||
		m.node().Resources.Limits.Memory().String() != "2Gi" || m.node().Resources.Requests.Memory().String() != "128Mi" ||
		pod.ImagePullSecrets[0].Name != "registry" || pod.NodeSelector["disk"] != "ssd" || pod.Tolerations[0].Key != "names" ||
		pod.Volumes[0].Secret.SecretName != "certificates" {
		t.Errorf("values are missing in\n%+v", s)
	}
	if got := install(t, chart, "names", trial, "--set", "image=registry.example.org/pyro-cluster:v1").node().Image; got != "registry.example.org/pyro-cluster:v1" {
		t.Errorf("image: got %s", got)
	}
	checkRefusals(t, chart, "insecure=true", map[string]string{
		"replica=3":                    "additional properties 'replica' not allowed",
		"clientTLS.verifyClients=true": "clientTLS.mode is off",
		"backups.every=1d":             "does not match pattern",
		"restore.claim=old":            "needs restore.from",
		"replicas=0":                   "minimum",
		"tls.mode=always":              "value must be one of 'off', 'optional', 'required'",
	})
	for _, name := range []string{"pyro-cluster", "pcluster", "pcluster-http", "1st", "my.names", "no", "null", strings.Repeat("n", 53)} {
		if out, err := helm(t, "template", name, chart); err == nil || !strings.Contains(out, "Give it another name") {
			t.Errorf("release %s: got %v and %q, want an error", name, err, out)
		}
	}
	install(t, chart, strings.Repeat("n", 52), trial)
	monitor, err := helm(t, "template", "names", chart, trial, "--set", "podMonitor.enabled=true,podMonitor.labels.release=prom", "--show-only", "templates/podmonitor.yaml")
	if err != nil || !strings.Contains(monitor, `"release":"prom"`) {
		t.Fatalf("PodMonitor: got %v and %q, want one with the label", err, monitor)
	}
	checkPodMonitor(t, []byte(monitor), m)
}

func TestChartFitsPlatforms(t *testing.T) {
	t.Parallel()
	m := install(t, chart, "names", trial, "--set", "platformAssignsUser=true,priorityClassName=critical,restore.from=/backups")
	for _, pod := range []corev1.PodSpec{*m.pod(), m.jobs[0].Spec.Template.Spec} {
		security := pod.SecurityContext
		hasIDs := security.RunAsUser != nil || security.RunAsGroup != nil || security.FSGroup != nil
		if hasIDs || !*security.RunAsNonRoot || security.SeccompProfile == nil {
			t.Errorf("got %+v, want the restrictions without the ids", security)
		}
		if pod.PriorityClassName != "critical" {
			t.Errorf("the priority class is %q, want critical", pod.PriorityClassName)
		}
	}

	values := "podMonitor.enabled=true,podMonitor.scheme=https,podMonitor.authorization.credentials.name=scraper"
	monitor, err := helm(t, "template", "names", chart, trial, "--set", values, "--show-only", "templates/podmonitor.yaml")
	want := "\n    authorization:\n      credentials:\n        name: scraper\n    scheme: https\n"
	if err != nil || !strings.Contains(monitor, want) {
		t.Errorf("PodMonitor: got %v and %q, want an endpoint with %q", err, monitor, want)
	}
}

func TestChartSecurityAndExtras(t *testing.T) {
	t.Parallel()
	m := install(t, chart, "names", "--values", "testdata/values.yaml")
	for _, problem := range check(m) {
		t.Error(problem)
	}
	for setting, want := range map[string]string{
		"PCLUSTER_TLS_CERT": "names-client-tls", "tls-client-ca": "names-client-tls", "PCLUSTER_SECRET_FILE": "clients",
	} {
		if got := secretOf(m.pod(), setting); got != want {
			t.Errorf("%s is in the Secret %q, want %s", setting, got, want)
		}
	}
	mounts, volumes := m.node().VolumeMounts, m.pod().Volumes
	if settings(m.node())["PCLUSTER_AUDIT_LOG"] == "" || mounts[len(mounts)-1].Name != "audit" || volumes[len(volumes)-1].Name != "audit" {
		t.Errorf("the extra variable or volume is missing in %+v", m.pod())
	}
	checkOwnRules(t, &m.statefulSets[0].Spec.Template)
	annotations := m.statefulSets[0].Spec.Template.Annotations
	if annotations["example.org/team"] != "payments" || m.pod().Affinity == nil {
		t.Errorf("got the annotations %v and the affinity %v, want those of the values", annotations, m.pod().Affinity)
	}
	changed := install(t, chart, "names", "--values", "testdata/values.yaml", "--set", "acl.rules[1].who=ann")
	if reflect.DeepEqual(changed.statefulSets, m.statefulSets) {
		t.Error("other rules do not restart the nodes")
	}
}

// checkOwnRules checks that a pod has valid rules, and has them from itself.  From a shared object, a
// typo would reach the old pods too.
func checkOwnRules(t *testing.T, pod *corev1.PodTemplateSpec) {
	t.Helper()
	i := slices.IndexFunc(pod.Spec.Volumes, func(v corev1.Volume) bool { return v.Name == "acl" && v.DownwardAPI != nil })
	if i < 0 {
		t.Fatalf("got the volumes %v, want the rules by the downward API", pod.Spec.Volumes)
	}
	annotation := strings.Split(pod.Spec.Volumes[i].DownwardAPI.Items[0].FieldRef.FieldPath, "'")[1]
	if _, err := acl.Parse(pod.Annotations[annotation]); err != nil || pod.Annotations[annotation] == "" {
		t.Errorf("the rules %q: %v", pod.Annotations[annotation], err)
	}
}

func TestChartProduction(t *testing.T) {
	t.Parallel()
	m := install(t, chart, "names", production, "--set=serviceAccountName=later")
	if job := m.jobs[0]; job.Annotations["helm.sh/hook"] != "pre-install,pre-upgrade,pre-rollback" || job.Spec.Template.Spec.ServiceAccountName != "" {
		t.Errorf("got %+v, want a check before each change that needs no other object", job)
	}
	checkOwnRules(t, &m.jobs[0].Spec.Template)
	if selects(m.statefulSets[0].Spec.Selector, m.jobs[0].Spec.Template.Labels) {
		t.Error("the check of the ACL counts as a node")
	}
	m.jobs = nil // the rules are for pods that keep running
	for _, problem := range check(m) {
		t.Error(problem)
	}
	var alerts struct{ Groups any }
	if err := yaml.Unmarshal(readFile(t, "../prometheus/alerts.yaml"), &alerts); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(m.first("PrometheusRule").Spec.Groups, alerts.Groups) {
		t.Error("the chart has other alerts than deploy/prometheus: run make chart-alerts")
	}
}

func TestChartRestore(t *testing.T) {
	t.Parallel()
	m := install(t, chart, "names", trial, "--set", "restore.from=/backups,backups.enabled=true,storage.size=20Gi,storage.class=fast,image=example.org/node:2")
	checkRestore(t, m)
	if got := m.claims[0].Annotations["helm.sh/hook-delete-policy"]; got != "hook-failed" {
		t.Errorf("the claim's hook-delete-policy is %q, with which Helm deletes data", got)
	}
	if got := m.claims[0].Annotations["argocd.argoproj.io/hook"]; got != "Skip" {
		t.Errorf("the claim's hook for Argo CD is %q, with which a failed sync deletes data", got)
	}
	if out, err := helm(t, "template", "names", chart, trial, "--is-upgrade", "--set", "restore.from=/backups"); err == nil || !strings.Contains(out, "only with helm install") {
		t.Errorf("a restore in an upgrade: got %v and %q, want an error", err, out)
	}
}

func TestChartNetworkPolicy(t *testing.T) {
	t.Parallel()
	const off, narrow = "networkPolicy.enabled=false", "networkPolicy.from[0].podSelector.matchLabels.team=shop"
	if got := install(t, chart, "names", trial, "--set", off).policies; len(got) != 0 {
		t.Errorf("switched off: got %v", got)
	}
	m := install(t, chart, "names", trial, "--set", narrow)
	for _, problem := range check(m) {
		t.Error(problem)
	}
	from := m.policies[0].Spec.Ingress[1].From
	if len(from) != 2 || from[1].PodSelector.MatchLabels["team"] != "shop" {
		t.Errorf("narrowed: got %v, want the nodes and the team", from)
	}
	if out, err := helm(t, "template", "names", chart, trial, "--set", off+","+narrow); err == nil || !strings.Contains(out, "has no effect") {
		t.Errorf("off and narrowed: got %v and %q, want an error", err, out)
	}
	for values, want := range map[string]bool{narrow: false, off: true, off + ",tls.mode=optional": true, off + ",tls.mode=required": false} {
		out, err := helm(t, "install", "names", chart, trial, "--dry-run=client", "--set", values)
		if err != nil || strings.Contains(out, "WARNING: nothing") != want {
			t.Errorf("%s: got %v and %q, want a warning: %v", values, err, out, want)
		}
	}
}

func TestChartRequiresSecurity(t *testing.T) {
	t.Parallel()
	const noCredentials, noTLS = "lack credentials for clients", "TLS between the nodes"
	checkRefusals(t, chart, "", map[string]string{
		"replicas=3":        noCredentials,
		"insecure=null":     noTLS,
		"tls.mode=required": noCredentials,
		"auth.secret=users": noTLS,

		"auth.secret=users,tls.mode=optional":                                    noTLS,
		"tls.mode=required,clientTLS.mode=required":                              noCredentials,
		"tls.mode=required,clientTLS.mode=optional,clientTLS.verifyClients=true": noCredentials,
	})
	for _, values := range []string{
		"auth.secret=users",
		"clientTLS.mode=required,clientTLS.verifyClients=true",
		"args={--secret-file=/vault/secrets}",
		"extraEnv[0].name=PCLUSTER_SECRET_FILE,extraEnv[0].value=/vault/secrets",
	} {
		if _, isInsecure := flags(install(t, chart, "names", "--set=tls.mode=required,"+values).node())["insecure"]; isInsecure {
			t.Errorf("%s: the nodes get --insecure", values)
		}
	}
}

func TestChartKeepsASizeAsText(t *testing.T) {
	t.Parallel()
	for _, size := range []string{"0123", "1Gi}"} {
		out, err := helm(t, "template", "names", chart, trial, "--set-string=storage.size="+size)
		if want := `{storage: "` + size + `"}`; err != nil || !strings.Contains(out, want) {
			t.Errorf("got %v and %q, want %s", err, out, want)
		}
	}
}

func TestChartSeparateMachines(t *testing.T) {
	t.Parallel()
	spread := install(t, chart, "names", trial, "--set", "separateMachines=true,replicas=5").pod().TopologySpreadConstraints[0]
	if spread.TopologyKey != corev1.LabelHostname || !is(spread.MinDomains, 5) {
		t.Errorf("got %v, want five machines", spread)
	}
}

// Values that "helm upgrade --reuse-values" takes from an older chart lack keys, and may mount /tmp.
func TestChartOlderValues(t *testing.T) {
	t.Parallel()
	const missing = "networkPolicy=null,separateMachines=null,certManager=null,prometheusRule=null,fullnameOverride=null," +
		"podLabels=null,serviceAccountName=null,acl.administrator=null,clientTLS.adminSecret=null"
	if !install(t, chart, "names", trial, "--set", missing).same(install(t, chart, "names", trial)) {
		t.Error("missing keys do not mean the defaults")
	}
	m := install(t, chart, "names", trial, "--set-json", `extraVolumes=[{"name":"own","emptyDir":{}}],extraVolumeMounts=[{"name":"own","mountPath":"/tmp"}]`)
	if mounts := m.node().VolumeMounts; len(mounts) != 2 || mounts[1].Name != "own" {
		t.Errorf("got %v, want the data and the values' /tmp", mounts)
	}
}

func TestChartLetsExtraEnvReplaceVariables(t *testing.T) {
	t.Parallel()
	node := install(t, chart, "names", trial, "--set=extraEnvReplaces=true", `--set-json=extraEnv=[{"name": "HEAP", "value": "400"},
		{"name": "GOMEMLIMIT", "value": "$(HEAP)MiB"}, {"name": "POD_NAMESPACE", "value": "prod"}]`).node()
	expanded := map[string]string{}
	for _, v := range node.Env {
		if _, isRepeated := expanded[v.Name]; isRepeated {
			t.Errorf("%s is set twice", v.Name)
		}
		for name, value := range expanded {
			v.Value = strings.ReplaceAll(v.Value, "$("+name+")", value)
		}
		expanded[v.Name] = v.Value
	}
	if expanded["GOMEMLIMIT"] != "400MiB" || expanded["PCLUSTER_PEER_SERVICE"] != "names-peers.prod.svc:9092" {
		t.Errorf("got %v, want the user's values, each before the variables that refer to it", expanded)
	}
}
