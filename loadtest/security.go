package loadtest

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/certs"
)

// pki is the directory with the certificates of a secured testbed.  It is empty without --secure.
// It is deleted with the testbed's directory when the run ends.
type pki string

// secure makes the certificates, and gives them and the ACL to the nodes and to the run's own clients.
func (w *testbed) secure(ctx context.Context) error {
	c := w.cfg
	w.pki = pki(filepath.Join(w.dir.Path, "pki"))
	if err := w.pki.create(ctx, c.Program, append(c.userIdentities(), testerIdentity)); err != nil {
		return err
	}
	node := w.pki.files(nodeIdentity)
	w.nodes.Flags = []string{
		"--tls-cert", node.Cert, "--tls-key", node.Key, "--tls-ca", node.CA, "--tls-client-ca", node.CA,
		"--node-cert", node.Cert, "--node-key", node.Key, "--node-ca", node.CA,
	}
	if c.ACLFile != "" {
		path := filepath.Join(w.dir.Path, "acl.yaml")
		if err := os.WriteFile(path, []byte(c.rules.text), 0o600); err != nil {
			return err
		}
		w.nodes.Flags = append(w.nodes.Flags, "--acl-file", path)
	}
	tester, err := certs.Open(w.pki.files(testerIdentity))
	if err != nil {
		return err
	}
	load, err := certs.Open(w.pki.files(c.loadIdentity))
	if err != nil {
		return err
	}
	w.prober = prober{proxy: core.ProxyOptions{TLSSource: tester.Config}}
	c.Nodes.TLSSource, c.Objects.TLSSource = load.Config, load.Config
	c.PythonEnv = slices.Concat(c.PythonEnv, w.pki.env(c.loadIdentity))
	w.prober.https, err = w.pki.httpsConfig(tester.Config())
	return err
}

// create makes a CA and the certificates with "pyro-cluster tls", which writes the keys for their owner alone.
// It then deletes the key of the CA.
func (p pki) create(ctx context.Context, program string, identities []string) error {
	dir, hosts := string(p), strings.Join(ownHosts(), ",")
	for _, args := range [][]string{
		{"tls", "init", dir},
		{"tls", "issue", dir, "--for", "node", "--host", hosts, nodeIdentity},
		append([]string{"tls", "issue", dir, "--for", "server", "--host", hosts, "--"}, identities...),
	} {
		cmd := exec.CommandContext(ctx, program, args...)
		cmd.Env = envWithoutSettings()
		if output, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("make the certificates of --secure and --identity: %w: %s", err, strings.TrimSpace(string(output)))
		}
	}
	return os.Remove(filepath.Join(dir, "ca.key"))
}

// envWithoutSettings returns the environment without the user's settings for this program.
func envWithoutSettings() []string {
	return slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "PCLUSTER_") })
}

// hostName matches the names of machines that a certificate can have.
var hostName = regexp.MustCompile(`^\w([\w-]*\w)?(\.\w([\w-]*\w)?)*$`)

// ownHosts returns the addresses and the name under which a spawned process may publish itself.
func ownHosts() []string {
	var hosts []string
	for i := range maxNodes {
		hosts = append(hosts, "127.0.0."+strconv.Itoa(i+1))
	}
	hosts = append(hosts, "127.0.1.1") // the address of the machine's name on Debian
	if name, err := os.Hostname(); err == nil && hostName.MatchString(name) {
		hosts = append(hosts, name)
	}
	addresses, _ := net.InterfaceAddrs() // without them, the loopback addresses still work
	for _, address := range addresses {
		if prefix, err := netip.ParsePrefix(address.String()); err == nil {
			hosts = append(hosts, prefix.Addr().String())
		}
	}
	return hosts
}

func (p pki) files(identity string) certs.Options {
	path := func(name string) string { return filepath.Join(string(p), name) }
	return certs.Options{Cert: path(identity + ".pem"), Key: path(identity + ".key"), CA: path("ca.pem")}
}

// env returns the variables that give a program an identity, whether it uses this project or stock Pyro5.
func (p pki) env(identity string) []string {
	if p == "" {
		return nil
	}
	f := p.files(identity)
	return []string{
		"PCLUSTER_TLS_CA=" + f.CA, "PCLUSTER_TLS_CERT=" + f.Cert, "PCLUSTER_TLS_KEY=" + f.Key,
		"PYRO_SSL=1", "PYRO_SSL_CACERTS=" + f.CA, "PYRO_SSL_CLIENTCERT=" + f.Cert, "PYRO_SSL_CLIENTKEY=" + f.Key,
		"PYRO_SSL_SERVERCERT=" + f.Cert, "PYRO_SSL_SERVERKEY=" + f.Key, "PYRO_SSL_REQUIRECLIENTCERT=1",
	}
}

// httpsConfig returns the tester's configuration for the URLs of --ready, which also trusts the system's CAs.
func (p pki) httpsConfig(tester *tls.Config) (*tls.Config, error) {
	ca, err := os.ReadFile(p.files(testerIdentity).CA)
	if err != nil {
		return nil, err
	}
	config := tester.Clone()
	if config.RootCAs, err = x509.SystemCertPool(); err != nil {
		config.RootCAs = x509.NewCertPool()
	}
	config.RootCAs.AppendCertsFromPEM(ca)
	return config, nil
}

// asNode returns the configuration with which a proxy between the nodes passes for a node at both ends.  It is
// nil without --secure.
func (p pki) asNode(host string) (*tls.Config, error) {
	if p == "" {
		return nil, nil
	}
	opts := p.files(nodeIdentity)
	opts.ClientAuth = tls.RequireAndVerifyClientCert
	files, err := certs.Open(opts)
	if err != nil {
		return nil, err
	}
	config := files.Config().Clone()
	config.ServerName = host
	return config, nil
}
