package core

import (
	"strings"
	"testing"
)

func TestHugeHandshakeNamesItsSize(t *testing.T) {
	t.Parallel()
	_, _, p := serveAccount(t, DaemonOptions{}, ProxyOptions{Handshake: strings.Repeat("x", 16<<20), Serializer: "msgpack"})
	if _, err := p.Metadata(t.Context()); err == nil || !strings.Contains(err.Error(), "1048576") {
		t.Errorf("got %v, want the limit", err)
	}
}
