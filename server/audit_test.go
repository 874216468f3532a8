package server

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/node/audit"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// stopAndReadAudit stops a node, which flushes its audit log, and returns the verified records.
func stopAndReadAudit(t *testing.T, n *Node) (records []audit.Record) {
	t.Helper()
	n.Close()
	_, err := audit.Verify(n.cfg.AuditLog)
	check(t, err)
	text, err := os.ReadFile(n.cfg.AuditLog)
	check(t, err)
	for line := range strings.Lines(string(text)) {
		if strings.Contains(line, "0123456789abcdef") {
			t.Errorf("a secret is in %s", line)
		}
		var r audit.Record
		check(t, json.Unmarshal([]byte(line), &r))
		records = append(records, r)
	}
	return records
}

// checkAudit compares the audit log with the access tables, after each user has tried each row.
func (n *closedNode) checkAudit() {
	type call struct{ user, operation string }
	lines := map[call][]string{}
	for _, r := range stopAndReadAudit(n.t, n.node) {
		user, _, _ := strings.Cut(r.Who, "@")
		line := strings.ReplaceAll(r.Name, n.node.ID(), "SELF") + " " + r.Arguments
		c := call{user, r.Operation}
		lines[c] = append(lines[c], strings.TrimSpace(line))
	}
	expect := func(operation string, row accessRow) {
		if row.who == "admin" && row.audit == "" {
			n.t.Errorf("%s is administrative, so it needs an audit line", operation)
		}
		for _, user := range users {
			got := lines[call{userName(user), operation}]
			isRecorded := row.audit != "" && permits(row.who, user)
			if isRecorded && !slices.Contains(got, row.audit) {
				n.t.Errorf("%s, user %s: got the audit lines %q, want %q", operation, user, got, row.audit)
			}
			if !isRecorded && len(got) > 0 {
				n.t.Errorf("%s, user %s: got the audit lines %q, want none", operation, user, got)
			}
		}
	}
	for object, methods := range methodAccess(n.object) {
		for method, row := range methods {
			expect(object+"."+method, row)
		}
	}
	for request, who := range routeAccess {
		path, _, _ := strings.Cut(strings.TrimPrefix(request, "GET "), "?")
		if strings.HasPrefix(path, "/debug/") {
			expect("profile", needs(who).audited("SELF path="+path))
		}
	}
}

func TestFailedLoginsAreAudited(t *testing.T) {
	t.Parallel()
	n := startClosedNode(t)
	const wrong = "0123456789abcdef:0123456789abcdef"
	n.proxy(naming.ObjectID, credentials{tls: n.withCert, secret: wrong}).Metadata(t.Context())
	n.client(credentials{tls: n.withCert, secret: wrong})("GET /names")
	n.client(credentials{tls: n.withCert})("POST /sign-in?secret=" + wrong)
	n.client(credentials{})("GET /readyz") // A probe is no login.
	n.proxy(naming.ObjectID, credentials{tls: n.foreign}).Metadata(t.Context())
	// TLS tells the client before the node knows why the handshake has failed.
	for end := time.Now().Add(timeout); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		if text, _ := os.ReadFile(n.node.cfg.AuditLog); strings.Count(string(text), "login failed") >= 4 {
			break
		}
	}
	var ports []string
	for _, r := range stopAndReadAudit(t, n.node) {
		if r.Event == "login failed" && r.Who != "" {
			ports = append(ports, r.Name)
		}
	}
	slices.Sort(ports)
	if want := []string{"http", "http", "pyro", "pyro"}; !slices.Equal(ports, want) {
		t.Errorf("got failed logins at %q, want %q", ports, want)
	}
}

// awaitPage repeats a request until the page has a text.
func (n *closedNode) awaitPage(user, request, text string) (page string) {
	n.t.Helper()
	do := n.client(n.user(user))
	for end := time.Now().Add(timeout); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		page = do(request).body
		if strings.Contains(page, text) {
			return page
		}
	}
	n.t.Fatalf("%s lacks %q:\n%s", request, text, page)
	return ""
}

func TestChangeInWebUIIsAudited(t *testing.T) {
	t.Parallel()
	n := startClosedNode(t)
	const name = "http." + private + ".plan"
	const change = "/change?do=unregister&name=" + name
	form := n.awaitPage("all", "GET "+change, `name="token"`)
	token := regexp.MustCompile(`name="token" value="(.*?)"`).FindStringSubmatch(form)[1]
	if r := n.client(n.user("all"))("POST " + change + "&token=" + token); r.status != http.StatusSeeOther {
		t.Fatalf("got %+v", r)
	}
	records := stopAndReadAudit(t, n.node)
	if !slices.ContainsFunc(records, func(r audit.Record) bool {
		return r.Event == "succeeded" && r.Operation == "web.unregister" && r.Name == name && strings.HasPrefix(r.Who, "user-all@")
	}) {
		t.Errorf("the change is not in %+v", records)
	}
}

// The log begins as a file that the program of release 0.7 wrote, for a cluster with a higher revision.
func TestAuditGoesOnInRebuiltCluster(t *testing.T) {
	t.Parallel()
	released, err := os.ReadFile("testdata/audit-0.7.jsonl")
	check(t, err)
	file := filepath.Join(t.TempDir(), "audit")
	writeFile(t, file, string(released))
	first, second := single(t), single(t)
	for i, cfg := range []Config{first, first, second} {
		cfg.AuditLog = file
		n := startNode(t, cfg)
		uri := n.URI()
		uri.Object = strings.Repeat("x", i+1)
		check(t, clientOf(t, n, core.ProxyOptions{}).Register(t.Context(), "payroll", uri, naming.RegisterOptions{}))
		count := map[string]int{}
		for _, r := range stopAndReadAudit(t, n) {
			count[r.Event+" "+r.Name]++
		}
		if count["registered payroll"] != i+1 || count["node registered "+n.ID()] == 0 {
			t.Errorf("start %d: got %v, want the node, and one registration for each start", i+1, count)
		}
	}
}
