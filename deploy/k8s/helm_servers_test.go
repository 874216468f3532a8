//go:build helm

package k8s

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/serveenv"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

const serverChart = "./server-chart"

func installServers(t *testing.T, flags ...string) *manifests {
	t.Helper()
	return install(t, serverChart, "bank", append(flags, "--set=image=bank:1")...)
}

func (m *manifests) serverPod() *corev1.PodSpec { return &m.deployments[0].Spec.Template.Spec }

func TestChartOfServers(t *testing.T) {
	t.Parallel()
	if out, err := helm(t, "lint", "--strict", serverChart, "--set=image=bank:1"); err != nil {
		t.Errorf("lint: %v\n%s", err, out)
	}
	m := installServers(t, "--set=httpPort=8001,tls.secret=own,tls.clientCert=optional,auth.secret=word,podMonitor.enabled=true,networkPolicy.enabled=true")
	d, p := m.deployments[0], &problems{}
	w := workload{"Deployment", d.Name, d.Spec.Selector, &d.Spec.Template}
	checkPods(p, w)
	given := settings(w.container())
	for _, name := range serveenv.Names() {
		p.require(given[name] != "", "%s is not set", name)
	}
	probed := containerPort(w.container(), w.container().ReadinessProbe.HTTPGet.Port)
	p.require(probed == 8001 && given[serveenv.HTTPPort] == "8001", "the probes ask port %d", probed)
	p.require(given[serveenv.ACL] == "true", "the server does not enforce the ACL")
	p.require(secretOf(m.serverPod(), "PCLUSTER_TLS_KEY") == "own" && secretOf(m.serverPod(), "PCLUSTER_SECRET_FILE") == "word", "a Secret is not mounted")
	p.require(d.Spec.Strategy.RollingUpdate.MaxUnavailable.IntValue() == 0, "an update stops a pod before it has a new one")
	p.require(selects(m.budgets[0].Spec.Selector, w.template.Labels), "the budget does not select the pods")
	p.require(selects(&m.first("PodMonitor").Spec.Selector, w.template.Labels), "the PodMonitor does not select the pods")
	nodes := install(t, chart, "broker", trial).statefulSets[0].Spec.Template.Labels
	p.require(selects(m.policies[0].Spec.Ingress[0].From[0].PodSelector, nodes), "the policy shuts the nodes out")
	for _, problem := range *p {
		t.Error(problem)
	}
}

func TestChartTurnsTheGuardOfServersOn(t *testing.T) {
	t.Parallel()
	for values, want := range map[string]string{"tls.secret=own,tls.clientCert=optional": "true", "server=null": "", "server.enforceACL=false": "false"} {
		got, isSet := settings(&installServers(t, "--set="+values).serverPod().Containers[0])[serveenv.ACL]
		if got != want || isSet != (want != "") {
			t.Errorf("%s: got %s=%q, want %q", values, serveenv.ACL, got, want)
		}
	}
}

func TestChartShieldsReplicatedStockServers(t *testing.T) {
	t.Parallel()
	for values, want := range map[string]int{
		"sidecar.state={get,set}": 1,
		"sidecar.state={get,set},networkPolicy.from[0].podSelector.matchLabels.a=b": 1,
		`sidecar.args={--state=get\,set}`:                                           1,
		"replicas=2":                                                                0,
	} {
		if got := installServers(t, "--set=mode=stock,sidecar.object=bank,sidecar.port=7000,"+values).policies; len(got) != want {
			t.Errorf("%s: got %d policies, want %d", values, len(got), want)
		}
	}
}

func TestChartOfWorkers(t *testing.T) {
	t.Parallel()
	m := installServers(t, "--set=mode=worker")
	c := m.serverPod().Containers[0]
	if c.StartupProbe == nil || c.StartupProbe.Exec == nil || c.ReadinessProbe != nil || c.LivenessProbe != nil {
		t.Errorf("got %+v, want only a ping of the nodes, since a worker answers no probes", c)
	}
	if m.deployments[0].Spec.MinReadySeconds == 0 {
		t.Error("an update would replace all workers with ones that crash")
	}
}

func TestChartOfStockServers(t *testing.T) {
	t.Parallel()
	pod := installServers(t, "--values=e2e/charts/stock.yaml", "--set=terminationGracePeriodSeconds=120,lifecycle.postStart.sleep.seconds=1").serverPod()
	server, sidecar := &pod.Containers[0], &pod.Containers[1]
	if err := accepted(t, e2e.Program(t), arguments(sidecar)); err != nil {
		t.Error(err)
	}
	if server.Lifecycle.PostStart == nil || server.Lifecycle.PreStop == nil {
		t.Fatalf("got %+v, want the user's hook and the chart's", server.Lifecycle)
	}
	drain, sleep := flags(sidecar)["drain-timeout"], server.Lifecycle.PreStop.Sleep.Seconds
	if drain != "100s" || sleep != 110 {
		t.Errorf("the sidecar drains for %s, and the server stops after %d s: want 100 and 110 of the 120", drain, sleep)
	}
	if server.ReadinessProbe != nil || sidecar.ReadinessProbe == nil {
		t.Error("the probes do not ask the sidecar alone")
	}
}

// Running pods read their Secret again, so only a renewal may change it.
func TestChartGivesAnotherIdentityAnotherSecret(t *testing.T) {
	t.Parallel()
	secretWith := func(values string) string {
		m := installServers(t, "--set=certManager.enabled=true,"+values)
		return secretOf(m.serverPod(), "PCLUSTER_TLS_CERT")
	}
	first := secretWith("replicas=3")
	for values, wantSame := range map[string]bool{
		"certManager.duration=8760h":      true,
		"certManager.commonName=bank":     true,
		"certManager.commonName=bnak":     false,
		"certManager.issuerRef.name=corp": false,
		"tls.podDomain=pods.example.org":  false,
		"broker.namespace=other":          false,
	} {
		if got := secretWith(values); (got == first) != wantSame {
			t.Errorf("with %s the Secret is %s, and without it %s", values, got, first)
		}
	}
}

func TestChartOfServersTakesUsualValues(t *testing.T) {
	t.Parallel()
	m := installServers(t, "--set=command={python,app.py},env[0].name=PCLUSTER_NS,env[0].value=other:1,resources.limits.memory=2Gi",
		"--set=podLabels.team=shop,serviceAccountName=robot,replicas=null,livenessProbe.tcpSocket.port=7000")
	pod, p := m.serverPod(), &problems{}
	c := &pod.Containers[0]
	nodes := slices.DeleteFunc(slices.Clone(c.Env), func(v corev1.EnvVar) bool { return v.Name != "PCLUSTER_NS" })
	p.require(len(nodes) == 1 && nodes[0].Value == "other:1", "env")
	p.require(slices.Equal(c.Command, []string{"python", "app.py"}), "command")
	p.require(c.Resources.Limits.Memory().String() == "2Gi", "resources")
	p.require(m.deployments[0].Spec.Template.Labels["team"] == "shop", "podLabels")
	p.require(pod.ServiceAccountName == "robot" && pod.AutomountServiceAccountToken == nil, "serviceAccountName")
	p.require(m.deployments[0].Spec.Replicas == nil, "replicas")
	p.require(c.LivenessProbe.TCPSocket != nil && c.LivenessProbe.HTTPGet == nil, "livenessProbe")
	if len(*p) > 0 {
		t.Errorf("the values %v are missing in\n%+v", *p, m.deployments[0])
	}
}

func TestChartOfServersTakesMaxSurge(t *testing.T) {
	t.Parallel()
	for _, want := range []string{"2", "100%"} {
		got := installServers(t, "--set=maxSurge="+want).deployments[0].Spec.Strategy.RollingUpdate.MaxSurge
		if *got != intstr.Parse(want) {
			t.Errorf("got %+v, want %s", *got, want)
		}
	}
}

func TestChartOfServersRefuses(t *testing.T) {
	t.Parallel()
	checkRefusals(t, serverChart, "image=bank:1", map[string]string{
		"image=":                     "image is missing",
		"replica=3":                  "'replica' not allowed",
		"maxSurge=0":                 "maxSurge",
		"maxSurge=0%":                "maxSurge",
		"fullnameOverride=broker":    "the name of the nodes",
		"mode=stock":                 "needs sidecar.object",
		"sidecar.port=7000":          "only mode=stock",
		"certManager.commonName=ann": "certManager.enabled is false",
		"tls.clientCert=optional":    "there is no certificate",

		"podMonitor.enabled=true,httpPort=0":                             "serves /metrics",
		"certManager.enabled=true,tls.secret=own":                        "exclude each other",
		"tls.secret=own,tls.clientCert=optional,server.enforceACL=false": "keep strangers out",
	})
}

// TestChartsAsDependencies puts both charts below a new one, as docs/operate/kubernetes.md does.
func TestChartsAsDependencies(t *testing.T) {
	t.Parallel()
	parent := filepath.Join(t.TempDir(), "shop")
	if out, err := helm(t, "create", parent); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, folder := range []string{chart, serverChart} {
		if err := os.CopyFS(filepath.Join(parent, "charts", folder), os.DirFS(folder)); err != nil {
			t.Fatal(err)
		}
	}
	m := install(t, parent, "shop", "--skip-tests", "--set=serviceAccount.create=false",
		`--set-json=pyro-cluster={"enabled": true, "insecure": true, "fullnameOverride": "broker", "podLabels": {"team": "shop"}, "serviceAccountName": "robot"}`,
		`--set-json=pyro-cluster-server={"enabled": true, "fullnameOverride": "bank", "image": "bank:1"}`)
	p := &problems{}
	for _, s := range m.services {
		checkService(p, m, s)
	}
	p.require(m.statefulSets[0].Spec.Template.Labels["team"] == "shop" && m.pod().ServiceAccountName == "robot", "the nodes lack values")
	for _, problem := range *p {
		t.Error(problem)
	}

	out, err := helm(t, "template", "umbrella", chart, production, "--set=fullnameOverride=broker,restore.from=/backups")
	if err != nil || strings.Contains(out, "umbrella") {
		t.Errorf("got %v, and the release's name in\n%s", err, out)
	}
}

// A new member of a group is ready until it learns that the nodes cannot reach it.
func TestChartOutwaitsUnreachablePods(t *testing.T) {
	t.Parallel()
	const secondsToLearn = 7 // The nodes need 3 s, and pc.serve asks them every 3.3 s.
	for _, values := range []string{"mode=server", "mode=stock,sidecar.object=bank,sidecar.port=7000"} {
		m := installServers(t, "--set="+values)
		containers := m.serverPod().Containers
		probe := containers[len(containers)-1].ReadinessProbe
		unreadyAfter := secondsToLearn + probe.PeriodSeconds*cmp.Or(probe.FailureThreshold, 3)
		if wait := m.deployments[0].Spec.MinReadySeconds; wait <= unreadyAfter {
			t.Errorf("%s: an update waits %d s, but an unreachable pod can be ready for %d s", values, wait, unreadyAfter)
		}
	}
	if wait := installServers(t, "--set=minReadySeconds=0").deployments[0].Spec.MinReadySeconds; wait != 0 {
		t.Errorf("an update waits %d s, want the 0 of the values", wait)
	}
}

func TestChartSaysHowToReachAStockGroup(t *testing.T) {
	t.Parallel()
	for state, want := range map[string]bool{`[]`: true, `["get", "set"]`: false} {
		out, err := helm(t, "install", "bank", serverChart, "--dry-run=client", "--set=image=bank:1",
			"--values=e2e/charts/stock.yaml", "--set-json=sidecar.state="+state)
		if err != nil || strings.Contains(out, "--route=bank") != want {
			t.Errorf("state %s: got %v and %q, want the advice to route: %v", state, err, out, want)
		}
	}
}

// A key without entries is null in YAML.
func TestChartsTakeNullForEmptyMaps(t *testing.T) {
	t.Parallel()
	const nulls = "--set=podMonitor.enabled=true,podMonitor.labels=null,podLabels=null,podAnnotations=null"
	install(t, chart, "broker", trial, nulls)
	installServers(t, nulls)
}

// Helm 4.2 drops the nulls in a parent's values.yaml, so only a switch can leave a field out.
func TestChartOfServersOmitsFieldsForAParent(t *testing.T) {
	t.Parallel()
	parent := t.TempDir()
	files := fstest.MapFS{
		"Chart.yaml":  {Data: []byte("{apiVersion: v2, name: shop, version: 1.0.0}")},
		"values.yaml": {Data: []byte("pyro-cluster-server: {image: bank, autoscaled: true, platformAssignsUser: true}")},
	}
	if err := os.CopyFS(parent, files); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(filepath.Join(parent, "charts", serverChart), os.DirFS(serverChart)); err != nil {
		t.Fatal(err)
	}
	m := install(t, parent, "shop")
	if replicas := m.deployments[0].Spec.Replicas; replicas != nil {
		t.Errorf("got %d replicas, want no number", *replicas)
	}
	security := m.serverPod().SecurityContext
	hasIDs := security.RunAsUser != nil || security.RunAsGroup != nil || security.FSGroup != nil
	if hasIDs || !*security.RunAsNonRoot {
		t.Errorf("got %+v, want the restrictions without the ids", security)
	}
}

// Process 1 loses an early SIGTERM, after which a worker would go on taking jobs.  But some images work only as process 1.
func TestChartSharesTheProcessesOfWorkers(t *testing.T) {
	t.Parallel()
	for values, want := range map[string]bool{
		"mode=worker": true, "mode=worker,shareProcessNamespace=false": false, "replicas=2": false, "shareProcessNamespace=true": true,
	} {
		out, err := helm(t, "install", "bank", serverChart, "--dry-run=client", "--set=image=bank:1,"+values)
		if isShared := strings.Contains(out, "\n      shareProcessNamespace: true\n"); err != nil || isShared != want {
			t.Errorf("%s: got %v and %q, want shared processes: %v", values, err, out, want)
		}
	}
}
