package main

import (
	"strings"
	"testing"
)

// That is how the manual breaks a lock.
func TestCallSendsTheSecretToTheNameServer(t *testing.T) {
	t.Parallel()
	secret := savedFile(t, "secret", "ann:9876543210\n")
	node := start(t, oneNode(t.TempDir(), "--secret-file", secret)...)
	uri := uriOf(t, node.line("URI = "))
	node.line("ready")
	call := func(args ...string) string {
		t.Helper()
		return must(t, append([]string{"--ns", join(uri.Host, uri.Port), "--secret-file", secret, "--timeout=1m", "call", "PYRONAME:Pyro.NameServer"}, args...)...)
	}
	lease := call("grant", "60")
	call("lock", "nightly", lease)
	call("revoke", lease)
	if locks := call("locks"); strings.Contains(locks, "nightly") {
		t.Errorf("the lock is still held: %s", locks)
	}
}
