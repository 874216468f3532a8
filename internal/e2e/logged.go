package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
)

// AwaitLogged waits until a process has written a text to either of its outputs.
func AwaitLogged(t testing.TB, p *spawn.Process, text string) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !strings.Contains(p.Tail(), text); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("%q never appears in:\n%s", text, p.Tail())
		}
	}
}
