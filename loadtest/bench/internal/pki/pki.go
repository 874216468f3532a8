// Package pki makes the certificates for the comparisons that use mTLS.
package pki

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"

	"github.com/pyro-cluster/pyro-cluster/core/certs"
)

// Dir is a directory with a CA, a certificate "node" for all nodes, and a certificate "program" for
// all servers and clients.
type Dir string

// Create fills the directory.  program is the path of pyro-cluster.
func (d Dir) Create(ctx context.Context, program string) error {
	for _, args := range [][]string{
		{"tls", "init", string(d)},
		{"tls", "issue", string(d), "--for", "node", "node", "--host", "127.0.0.1,127.0.0.2,127.0.0.3"},
		{"tls", "issue", string(d), "--for", "server", "program", "--host", "127.0.0.1"},
	} {
		if out, err := exec.CommandContext(ctx, program, args...).CombinedOutput(); err != nil {
			return fmt.Errorf("make certificates: %w: %s", err, out)
		}
	}
	return nil
}

// Files returns the paths of a certificate, of its key and of the CA.
func (d Dir) Files(owner string) certs.Options {
	path := func(name string) string { return filepath.Join(string(d), name) }
	return certs.Options{Cert: path(owner + ".pem"), Key: path(owner + ".key"), CA: path("ca.pem")}
}

// NodeFlags returns the flags that make a node use mTLS on all its connections.
func (d Dir) NodeFlags() []string {
	node := d.Files("node")
	return []string{
		"--tls-cert", node.Cert, "--tls-key", node.Key, "--tls-ca", node.CA, "--tls-client-ca", node.CA,
		"--node-cert", node.Cert, "--node-key", node.Key, "--node-ca", node.CA,
	}
}
