package loadtest

import "github.com/pyro-cluster/pyro-cluster/core"

// Secure sets TLS and the handshake for nodes and objects that run elsewhere.
//
// Deprecated: Set Nodes and Objects of the [Settings].
func (c *Config) Secure(nodes, objects core.ProxyOptions) error {
	secured := *c
	secured.Nodes, secured.Objects = nodes, objects
	if err := secured.checkSecurity(); err != nil {
		return err
	}
	*c = secured
	return nil
}
