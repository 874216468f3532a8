package conductor

import (
	"strings"
	"testing"
	"time"
)

// TestConnectWithoutMembers connects to an object whose members are gone.  A client that gives up a
// handshake after half a second would never learn the reason if the node always waited for a member.
func TestConnectWithoutMembers(t *testing.T) {
	t.Run("primary", func(t *testing.T) {
		withTills(t, "p", func(w *tills) {
			w.expect(w.proxy("b", "till"), 1, "add", 1)
			w.byURI["PYRO:till@p:1"].daemon.Close()
			w.expectOutage("till")
		})
	})
	t.Run("active", func(t *testing.T) {
		inTestbed(t, func(w *testbed) {
			w.deposit(w.proxy("b", "bank"), "deposit", 1, 1)
			for _, member := range w.members {
				member.kill()
			}
			w.expectOutage("bank")
		})
	})
}

// expectOutage checks the handshakes with an object that has just lost its last member.
func (w *testbed) expectOutage(object string) {
	w.Helper()
	connect := func() (time.Duration, error) {
		began := time.Now()
		err := w.proxy("b", object).Call(w.Context(), "total", nil)
		return time.Since(began), err
	}
	time.Sleep(time.Second)
	if took, err := connect(); err == nil || took < memberTimeout/2 {
		w.Errorf("while a member may only restart: got %v after %v, want a wait for it", err, took)
	}

	time.Sleep(memberTimeout)
	reason := "no member of " + object + " can be reached"
	if took, err := connect(); err == nil || !strings.Contains(err.Error(), reason) || took > 0 {
		w.Errorf("later: got %v after %v, want %q at once", err, took, reason)
	}

	began := time.Now()
	_, err := w.nodes["b"].service.interfaceOf(w.Context(), object, alwaysWait)
	if took := time.Since(began); err == nil || took < memberTimeout {
		w.Errorf("for a stock client, which does not retry: got %v after %v, want a wait for a member", err, took)
	}
}
