package errcode

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// pinned is what clients in the field rely on.  Add rows, and never change one.
var pinned = []struct {
	code          Code
	class, prefix string
}{
	{"unknown_name", "NamingError", "unknown name: "},
	{"already_registered", "NamingError", "name already registered: "},
	{"unknown_node", "NamingError", "unknown node: "},
	{"history_compacted", "NamingError", "the history does not go back that far: "},
	{"lease_expired", "NamingError", "the lease has ended: "},
	{"condition_failed", "NamingError", "a condition does not hold: "},
	{"contract_mismatch", "NamingError", "cannot join group: the contract differs from that of "},
	{"upgrade_required", "NamingError", "a node of the cluster runs an earlier version, which does not know this: "},
	{"idempotency_key_expired", "PyroError", "the idempotency key of the call has expired: "},
	{"overloaded", "TimeoutError", "the object is overloaded: "},
	{"cut_off", "PyroError", "the node is cut off: "},
	{"too_many_crashes", "ConnectionClosedError", "the router has given the call up: "},
	{"access_denied", "", "access denied"},
	{"tls_required", "", "this server requires TLS (SSL)"},
	{"shutting_down", "", "server is shutting down"},
	{"too_many_connections", "", "no free workers, increase server threadpool size"},
	{"unknown_object", "", "unknown object"},
}

func TestCodesArePinned(t *testing.T) {
	manual, err := os.ReadFile("../../../../core/PROTOCOL.md")
	if err != nil {
		t.Fatal(err)
	}
	if n := len(exceptions) + len(refusals); n != len(pinned) {
		t.Errorf("%d codes, of which %d are pinned", n, len(pinned))
	}
	for _, p := range pinned {
		class := "handshake"
		if p.class == "" {
			if OfReason(p.prefix) != p.code || OfReason(p.prefix+": details") != p.code {
				t.Errorf("the reason %q lacks the code %s", p.prefix, p.code)
			}
		} else {
			class = "`" + p.class + "`"
			e := p.code.New("x")
			if e.Error() != p.class+": "+p.prefix+"x" || e.Attributes["_pyroErrorCode"] != string(p.code) {
				t.Errorf("%s is sent as %v with %v", p.code, e, e.Attributes)
			}
			if got := Of(e.Class.New("%sx", p.prefix)); got != p.code {
				t.Errorf("%s without its code is taken for %q", p.code, got)
			}
			if e.Args = []any{"other words"}; Of(fmt.Errorf("wrapped: %w", e)) != p.code {
				t.Errorf("%s is not recognized by its code", p.code)
			}
		}
		if row := fmt.Sprintf("| `%s` | %s | `%s` |", p.code, class, p.prefix); !strings.Contains(string(manual), row) {
			t.Errorf("core/PROTOCOL.md lacks %s", row)
		}
	}
}

func TestErrorsWithoutCode(t *testing.T) {
	for err, want := range map[error]Code{
		nil:                                      "",
		os.ErrClosed:                             "",
		python.ValueError.New("unknown name: x"): "",
	} {
		if got := Of(err); got != want {
			t.Errorf("%v: code %q, want %q", err, got, want)
		}
	}
}
