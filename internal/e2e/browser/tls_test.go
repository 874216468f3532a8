//go:build browser

package browser

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testcert"
)

// acceptCertificates is for a browser that visits only servers of its test.
var acceptCertificates = chromedp.Flag("ignore-certificate-errors", true)

const rules = `
rules:
  - who: ann
    may: all
  - who: joe
    may: [lookup, subscribe]
    may not: "lookup:merger.*"
`

func writeFile(t *testing.T, text string, mode os.FileMode) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), mode); err != nil {
		t.Fatal(err)
	}
	return path
}

// TestTLS uses a node with TLS, secrets and an ACL, through a restart that ends the session.
func TestTLS(t *testing.T) {
	const ann, joe = "ann:0123456789abcdef0123456789", "joe:9876543210fedcba9876543210"
	ca, secrets, acl := testcert.New(t, "ca"), writeFile(t, ann+"\n"+joe+"\n", 0o600), writeFile(t, rules, 0o600)
	c := &spawn.Cluster{Program: e2e.Program(t), Dir: t.TempDir()}
	c.NodeFlags = func(i int) []string {
		host, _, _ := strings.Cut(c.Addresses()[i], ":")
		cert, key := ca.Issue(t, "node", host)
		return []string{"--tls-cert", cert, "--tls-key", key, "--secret-file", secrets, "--acl-file", acl}
	}
	start(t, c, 1)
	asAnn := func(args ...string) string {
		t.Helper()
		out, err := exec.Command(c.Program, append(args, "--ns", c.Addresses()[0], "--tls-ca", ca.File, "--secret-file", secrets)...).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
		return string(out)
	}
	asAnn("ns", "register", "merger.plan", "PYRO:x@127.0.0.1:1")
	asAnn("ns", "register", "shop.clock", "PYRO:x@127.0.0.1:1")

	base := strings.Replace(pageOf(t, c.Addresses()[0]), "http:", "https:", 1)
	x := open(t, launch(t, acceptCertificates), base, desk)
	wantNames := func(count string) {
		t.Helper()
		x.visit("/")
		x.until("the page counts "+count+" names", `document.querySelector("#registry dd")?.textContent === "`+count+`"`)
	}
	wantNames("0")
	x.await(waitTimeout, "#registry", "--tls-cert")
	x.visit("/names")
	x.signIn(joe)
	x.await(waitTimeout, "#found", "shop.")
	wantNames("1")

	x.visit("/topic?name=chat")
	x.await(waitTimeout, "#live .state.ok", "Live")
	asAnn("events", "pub", "--live", "chat", "hello")
	x.await(waitTimeout, "#events", "hello")

	if err := c.Kill(0); err != nil {
		t.Fatal(err)
	}
	x.await(waitTimeout, "#lost", "is unreachable")
	relaunch(t, c, 0)
	x.signIn(joe)
	x.await(waitTimeout, "#live .state.ok", "Live")

	_, path, isHTTPS := strings.Cut(asAnn("cluster", "page"), base)
	if !isHTTPS {
		t.Fatalf("the link does not lead to %s", base)
	}
	link := strings.Fields(path)[0]
	x.visit(link)
	x.click("main form button")
	x.await(waitTimeout, "#person", "ann")
	wantNames("2")
	x.visit(link)
	x.click("main form button")
	x.await(waitTimeout, "main [role=alert]", "This link is no longer valid")
	x.shot("used-link")
	x.clean("403", "net::ERR_") // of the used link and the restart
}
