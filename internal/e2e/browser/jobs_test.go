//go:build browser

package browser

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

const builder = `
import socket, sys, time
import pyro_cluster as pc

socket.gethostname = lambda: sys.argv[1]  # for the manual's picture

def build(job):
    if job.data["customer"] == "nobody":
        raise LookupError(f"no such customer: {job.data['customer']}")
    time.sleep(job.data.get("seconds", 0))

pc.work("reports", build, durable="builders", max_attempts=2, backoff=0.1)
`

const groupPath = "/group?topic=reports&name=builders"

// startBuilder starts a Python worker of the group builders.
func startBuilder(t *testing.T, c *spawn.Cluster, host string) *spawn.Process {
	t.Helper()
	cmd := exec.Command(e2e.Python(t), "builder.py", host)
	cmd.Dir = t.TempDir()
	if err := os.WriteFile(filepath.Join(cmd.Dir, "builder.py"), []byte(builder), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd.Env = append(os.Environ(), "PCLUSTER_NS="+strings.Join(c.Addresses(), ","))
	p, err := spawn.Start(host, cmd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.End(killed) })
	return p
}

// furnishJobs gives the group builders two workers, and jobs in every state.  It returns when x shows them.
func furnishJobs(t *testing.T, c *spawn.Cluster, topics *events.Client, x *tab) (workers []*spawn.Process) {
	t.Helper()
	if err := topics.CreateTopic(t.Context(), "reports", events.TopicOptions{}); err != nil {
		t.Fatal(err)
	}
	publish := func(id string, delay time.Duration, message map[string]any) {
		t.Helper()
		if _, err := topics.Append(t.Context(), "reports", events.NewEvent{ID: id, Message: message, Delay: delay}); err != nil {
			t.Fatal(err)
		}
	}
	publish("report-17", 0, map[string]any{"customer": "nobody", "month": "2026-10"})
	workers = append(workers, startBuilder(t, c, "worker-1"), startBuilder(t, c, "worker-2"))
	x.visit("/topic?name=reports")
	x.await(time.Minute, "#subscriptions", "builders")
	x.visit(groupPath)
	x.await(time.Minute, "#letters summary", "LookupError: no such customer: nobody")
	for i, customer := range []string{"ann", "joe", "eve"} {
		publish(fmt.Sprint("report-", 18+i), 0, map[string]any{"customer": customer, "month": "2026-10", "seconds": 600})
	}
	publish("", time.Hour, map[string]any{"customer": "ann", "month": "2026-11"})
	x.await(time.Minute, "#counts", "2 running, 1 ready, 1 delayed, 1 dead")
	return workers
}

// signInByLink signs in at the first node, as an operator does.
func (x *tab) signInByLink(c *spawn.Cluster) {
	x.t.Helper()
	link, err := exec.Command(c.Program, "cluster", "page", "--ns", c.Addresses()[0]).Output()
	if err != nil {
		x.t.Fatal(err)
	}
	x.visit(regexp.MustCompile(`/sign-in\S+`).FindString(string(link)))
	x.click("main form button")
	x.await(waitTimeout, "#nodes", "Remove")
}

// TestJobs follows a consumer group at all nodes, loses its workers, and requeues its dead letter.
func TestJobs(t *testing.T) {
	c := cluster(t, 3)
	_, topics := furnish(t, c)
	browser := launch(t)
	operator := open(t, browser, pageOf(t, c.Addresses()[0]), desk)
	operator.signInByLink(c)
	workers := furnishJobs(t, c, topics, operator)
	operator.click("#letters summary")
	operator.await(waitTimeout, "#letters details[open] pre", "Traceback")
	operator.shot("group-operator")

	for i, name := range []string{"desk", "night", "phone"} { // at the leader and both followers
		x := open(t, browser, pageOf(t, c.Addresses()[i]), []look{desk, night, phone}[i])
		x.visit("/topic?name=reports")
		x.click("#subscriptions a")
		x.await(waitTimeout, "#workers", "worker-2, pid")
		x.await(waitTimeout, "#running", "report-18")
		x.await(waitTimeout, "#waiting", "due in 59 min")
		if wide := eval[int](x, "document.documentElement.scrollWidth - innerWidth"); wide > 0 {
			t.Errorf("%s: the page is %d pixels wider than the window", name, wide)
		}
		if poor := eval[[]string](x, contrast); len(poor) > 0 {
			t.Errorf("%s: too little contrast: %s", name, strings.Join(poor, "; "))
		}
		x.shot("group-" + name)
		x.clean()
	}

	for _, worker := range workers {
		if err := worker.End(killed); err != nil {
			t.Fatal(err)
		}
	}
	x := open(t, browser, operator.base, desk)
	x.visit(groupPath)
	x.await(time.Minute, "#counts", "0 running, 3 ready, 1 delayed, 1 dead")
	x.await(waitTimeout, "#workers", "None is connected")
	x.click(`#letters td.do a`)
	x.await(waitTimeout, "h1", "Requeue a dead letter of builders?")
	x.await(waitTimeout, "#letter", "report-17")
	x.shot("requeue")
	x.click("main form button")
	x.await(waitTimeout, "#note", "1 job was requeued")
	x.await(waitTimeout, "#counts", "4 ready, 1 delayed, 0 dead")
	x.clean()
}
