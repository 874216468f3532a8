package k8s

// The manifests that are applied beside the nodes must agree with them.

import (
	"fmt"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"sigs.k8s.io/yaml"

	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

var examples = []string{"../../examples/kubernetes/bank", "../../examples/kubernetes/sidecar"}

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func TestExamples(t *testing.T) {
	t.Parallel()
	for _, path := range examples {
		m, p := loadPaths(t, "base", path), &problems{}
		pod := m.deployments[0].Spec.Template
		joiner := &pod.Spec.Containers[len(pod.Spec.Containers)-1]
		ns := slices.IndexFunc(joiner.Env, func(v corev1.EnvVar) bool { return v.Name == "PCLUSTER_NS" })
		checkTarget(p, m, joiner.Name, joiner.Env[ns].Value)
		p.require(selects(m.budgets[1].Spec.Selector, pod.Labels), "the budget does not select the pods")
		port := fmt.Sprint(containerPort(joiner, joiner.ReadinessProbe.HTTPGet.Port))
		if joiner.Image == image {
			err := accepted(t, e2e.Program(t), arguments(joiner))
			p.require(err == nil, "%v", err)
			p.require(flags(joiner)["http-port"] == port, "the sidecar does not serve probes at port %s", port)
		} else {
			p.require(strings.Contains(string(readFile(t, path+"/bank.py")), "http_port="+port), "bank.py does not serve probes at port %s", port)
		}
		for _, problem := range *p {
			t.Errorf("%s: %s", path, problem)
		}
	}
}

func TestRestore(t *testing.T) {
	t.Parallel()
	checkRestore(t, loadPaths(t, "overlays/backups", "restore"))
}

// checkRestore checks that the Job reads the first node's backups, and writes what that node opens.
func checkRestore(t *testing.T, m *manifests) {
	t.Helper()
	nodes, job := m.statefulSets[0], m.jobs[0].Spec.Template.Spec
	restore, claims := &job.Containers[0], nodes.Spec.VolumeClaimTemplates
	firstOf := func(c corev1.PersistentVolumeClaim) string { return c.Name + "-" + nodes.Name + "-0" }
	for _, row := range []struct {
		what      string
		got, want any
	}{
		{"new claim", m.claims[0].Name, firstOf(claims[0])},
		{"its spec", m.claims[0].Spec, claims[0].Spec},
		{"data volume", job.Volumes[0].PersistentVolumeClaim.ClaimName, firstOf(claims[0])},
		{"backup volume", job.Volumes[1].PersistentVolumeClaim.ClaimName, firstOf(claims[1])},
		{"data mount", restore.VolumeMounts[0], m.node().VolumeMounts[0]},
		{"data directory", flags(restore)["data-dir"], flags(m.node())["data-dir"]},
		{"backup", restore.Args[len(restore.Args)-1], flags(m.node())["backup-dir"]},
		{"image", restore.Image, m.node().Image},
		{"user", job.SecurityContext, m.pod().SecurityContext},
	} {
		if !reflect.DeepEqual(row.got, row.want) {
			t.Errorf("%s: got %v, want %v", row.what, row.got, row.want)
		}
	}
}

func TestPodMonitor(t *testing.T) {
	t.Parallel()
	checkPodMonitor(t, readFile(t, "podmonitor.yaml"), loadPaths(t, "base"))
}

// checkPodMonitor checks that a PodMonitor scrapes the nodes as the job that the alerts select.
func checkPodMonitor(t *testing.T, text []byte, m *manifests) {
	t.Helper()
	var monitor struct {
		Spec struct {
			JobLabel            string
			Selector            metav1.LabelSelector
			PodMetricsEndpoints [1]struct{ Port intstr.IntOrString }
		}
	}
	if err := yaml.Unmarshal(text, &monitor); err != nil {
		t.Fatal(err)
	}
	spec, labels := monitor.Spec, m.statefulSets[0].Spec.Template.Labels
	if !selects(&spec.Selector, labels) || containerPort(m.node(), spec.PodMetricsEndpoints[0].Port) != httpPort {
		t.Errorf("%+v does not scrape the nodes", spec)
	}
	alerts, job := string(readFile(t, "../prometheus/alerts.yaml")), fmt.Sprintf("job=%q", labels[spec.JobLabel])
	if selected := slices.Compact(regexp.MustCompile(`job="[^"]*"`).FindAllString(alerts, -1)); !slices.Equal(selected, []string{job}) {
		t.Errorf("the alerts select %v, and the PodMonitor makes %s", selected, job)
	}
	if !strings.Contains(alerts, "absent(up{"+job+"})") {
		t.Errorf("no alert fires when %s has no targets", job)
	}
}
