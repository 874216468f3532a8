//go:build helm

package k8s

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// existing has the objects of a Kubernetes cluster as JSON, by "KIND NAMESPACE NAME".
type existing map[string]string

// chart returns a copy of the nodes' chart whose lookups find these objects.
func (e existing) chart(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(chart)); err != nil {
		t.Fatal(err)
	}
	// The function index takes the arguments of lookup, if they are the keys of nested maps.
	standIn := "index (fromJson `" + e.nested(t) + "`) "
	err := filepath.WalkDir(filepath.Join(dir, "templates"), func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text := strings.ReplaceAll(string(readFile(t, path)), `lookup "`, standIn+`"`)
		return os.WriteFile(path, []byte(text), 0o600)
	})
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// nested returns the objects as JSON maps by API version, kind, namespace and name.
func (e existing) nested(t *testing.T) string {
	t.Helper()
	versions := map[string]any{}
	for kind, version := range map[string]string{"Secret": "v1", "StatefulSet": "apps/v1", "Certificate": "cert-manager.io/v1", "NetworkPolicy": "networking.k8s.io/v1"} {
		namespaces := map[string]map[string]json.RawMessage{"prod": {}, "cert-manager": {}}
		for key, object := range e {
			if place, ok := strings.CutPrefix(key, kind+" "); ok {
				namespace, name, _ := strings.Cut(place, " ")
				namespaces[namespace][name] = json.RawMessage(object)
			}
		}
		versions[version] = map[string]any{kind: namespaces}
	}
	text, err := json.Marshal(versions)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// runningNodes returns the StatefulSet that the chart installs with these flags.
func runningNodes(t *testing.T, flags ...string) existing {
	t.Helper()
	text, err := json.Marshal(install(t, chart, "broker", flags...).statefulSets[0])
	if err != nil {
		t.Fatal(err)
	}
	return existing{"StatefulSet prod broker": string(text)}
}

func TestChartSaysToDeleteTheVolumesOfATrial(t *testing.T) {
	t.Parallel()
	out, err := helm(t, "template", "broker", runningNodes(t, trial).chart(t), "--namespace=prod", production)
	if err == nil || !strings.Contains(out, "delete its volumes") {
		t.Errorf("got %v and %q, want a refusal with that advice", err, out)
	}
}

func TestChartHoldsTheFormatBesideOtherFlags(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]bool{"true": true, "false": false, "null": false} {
		got := flags(install(t, chart, "broker", trial, "--set=args={--profile=lan},holdFormat="+value).node())
		if _, holds := got["hold-format"]; holds != want || got["profile"] != "lan" {
			t.Errorf("holdFormat=%s: got the flags %v, want the profile, and a hold: %v", value, got, want)
		}
	}
}

func TestChartDoesNotNarrowAnOpenPolicyUnasked(t *testing.T) {
	t.Parallel()
	const ownNamespace = `--set-json=networkPolicy.from=[{"podSelector": {}}]`
	for _, row := range []struct {
		rule, flag string
		isRefused  bool
	}{
		{`{"ports": [{"port": "pyro"}]}`, trial, true},
		{`{"from": [{"namespaceSelector": {}}]}`, trial, true},
		{`{"ports": [{"port": "pyro"}]}`, ownNamespace, false},
		{`{"ports": [{"port": "pyro"}]}`, "--set=networkPolicy.enabled=false", false},
		{`{"from": [{"podSelector": {}}]}`, trial, false},
	} {
		installed := existing{"NetworkPolicy prod broker": `{"spec": {"ingress": [{"from": [{"podSelector": {}}]}, ` + row.rule + `]}}`}
		out, err := helm(t, "template", "broker", installed.chart(t), "--namespace=prod", "--is-upgrade", trial, row.flag)
		if (err != nil) != row.isRefused || strings.Contains(out, "Set networkPolicy.from") != row.isRefused {
			t.Errorf("%s with %s: got %v and %q, want a refusal: %v", row.rule, row.flag, err, out, row.isRefused)
		}
	}
}

func (e existing) with(others ...existing) existing {
	all := maps.Clone(e)
	for _, other := range others {
		maps.Copy(all, other)
	}
	return all
}

// existingSecret returns a Secret with a ca.crt.  One without an issuer stands for a hand-made one.
func existingSecret(namespace, name, issuer, ca string) existing {
	metadata := "{}"
	if issuer != "" {
		metadata = fmt.Sprintf(`{"annotations": {"cert-manager.io/certificate-name": %q, "cert-manager.io/issuer-name": %q}}`, name, issuer)
	}
	encoded := base64.StdEncoding.EncodeToString([]byte(ca))
	return existing{"Secret " + namespace + " " + name: fmt.Sprintf(`{"metadata": %s, "data": {"ca.crt": %q}}`, metadata, encoded)}
}

func existingCertificate(namespace, name string) existing {
	return existing{"Certificate " + namespace + " " + name: `{"kind": "Certificate"}`}
}

func TestChartGuardsTheClientsCA(t *testing.T) {
	t.Parallel()
	const (
		share        = "certManager.clusterIssuer.enabled=true,"
		confirm      = "certManager.replacesIssuer="
		corp         = "certManager.issuerRef.name=corp"
		mountsIssued = `secretName: "broker-serving-cert"`
	)
	root := func(namespace, ca string) existing { return existingSecret(namespace, "broker-ca.prod", "self", ca) }
	nodes := runningNodes(t, production)
	serving := existingSecret("prod", "broker-serving-cert", "broker-clients", "present")
	sharedRoot := existingCertificate("cert-manager", "broker-ca.prod")
	local := nodes.with(serving, root("prod", "present"), existingCertificate("prod", "broker-ca.prod"))
	shared := nodes.with(serving, root("cert-manager", "present"), sharedRoot, existingCertificate("prod", "broker-sub-ca"))
	leftover := local.with(root("cert-manager", "earlier"), sharedRoot)
	corpCert := existingSecret("prod", "broker-serving-cert", "corp", "present")
	ofCorp := nodes.with(corpCert)
	own := runningNodes(t, production, "--set=clientTLS.secret=mine").with(existingSecret("prod", "mine", "", "first\nsecond\n"))
	manual := runningNodes(t, production, "--set=certManager.enabled=false").with(existingSecret("prod", "broker-client-tls", "", "own"))

	for _, row := range []struct {
		name      string
		objects   existing
		values    string
		isRefused bool
		want      string
	}{
		{"unchanged with a renewed CA", local.with(root("prod", "renewed")), "", false, mountsIssued},
		{"unchanged with a renewed shared CA", shared.with(root("cert-manager", "renewed")), share, false, mountsIssued},
		{"unchanged beside a leftover certificate", manual.with(serving), "", false, `secretName: "broker-client-tls"`},
		{"reinstall with a renewed CA", serving.with(root("prod", "renewed")), "", false, mountsIssued},

		{"share without a copy", local, share, true, "copy the CA"},
		{"share a copy", local.with(root("cert-manager", "present")), share, false, mountsIssued},
		{"share a leftover", leftover, share, true, confirm + "broker-clients"},
		{"share a leftover, confirmed", leftover, share + confirm + "broker-clients", false, mountsIssued},
		{"return to a leftover", shared.with(root("prod", "earlier")), "", true, confirm + "broker-clients"},

		{"take another issuer", local, corp, true, confirm + "broker-clients"},
		{"leave an issuer, confirmed", ofCorp, confirm + "corp", false, mountsIssued},

		{"leave a Secret", own, "", true, confirm + "mine"},
		{"leave a Secret, confirmed", own, confirm + "mine", false, mountsIssued},
		{"leave a Secret for a trusted CA", own.with(root("prod", "second\n")), "", false, mountsIssued},
		{"leave a Secret for an issuer", own, corp, false, "WARNING: the nodes leave your Secret mine"},
		{"leave a deleted Secret and an issuer", runningNodes(t, production, "--set=clientTLS.secret=mine").with(corpCert), "", true, confirm + "corp"},
		{"return to an earlier certificate", manual.with(corpCert), corp + "," + confirm + "broker-client-tls", false, mountsIssued},
		{"return from a Secret of another issuer", manual.with(corpCert, existingSecret("prod", "broker-client-tls", "mine", "own")), corp + "," + confirm + "broker-client-tls", false, mountsIssued},
		{"return to the chart's CA from another issuer", manual.with(serving, root("prod", "present"), existingSecret("prod", "broker-client-tls", "mine", "own")), confirm + "broker-client-tls", false, mountsIssued},
		{"keep a Secret, with clients", manual.with(serving), "certManager.clients={ann}", true, confirm + "broker-client-tls"},
		{"leave a Secret and TLS", own, "clientTLS.mode=off,clientTLS.verifyClients=false,clientTLS.toServers=false,insecure=true", false, "without encryption"},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			// Unlike "helm template", this also prints the notes.
			out, err := helm(t, "install", "broker", row.objects.chart(t), "--dry-run=client", "--namespace=prod", production, "--set="+row.values)
			if (err != nil) != row.isRefused || !strings.Contains(out, row.want) {
				t.Errorf("got %v, want %q and a refusal: %v\n%s", err, row.want, row.isRefused, out)
			}
		})
	}
}

// Client-side apply would delete both entries if the chart dropped one.  Argo CD renders without lookups.
func TestChartKeepsARepeatedVariable(t *testing.T) {
	t.Parallel()
	out, err := helm(t, "template", "broker", chart, trial, "--namespace=prod", "--set=extraEnv[0].name=GOMEMLIMIT")
	if err != nil || strings.Count(out, "name: GOMEMLIMIT") != 2 {
		t.Errorf("got %v and %q, want GOMEMLIMIT twice", err, out)
	}
}
