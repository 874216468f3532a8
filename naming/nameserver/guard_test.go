package nameserver

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/namingtest"
)

// TestRights has callers that may do some things.
func TestRights(t *testing.T) {
	t.Parallel()
	all := namingtest.Guard{"register:*", "lock:*", "register:bank", "register:other", "lock:job", "lookup:bank"}
	may := slices.Clone(all)
	s := newSubjectWith(ServerOptions{URI: ownURI, Guard: &may})
	refused := func(want, method string, args ...any) {
		t.Helper()
		if _, err := s.call(t, method, args...); !errors.Is(err, python.PermissionError) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s%v: got %v, want that it is refused: %s", method, args, err, want)
		}
	}
	join := func(group, promise string) []any {
		return []any{group, uri1, nil, "", 1, "", nil, map[string]any{"deposit": promise}}
	}

	// To join a group with a contract takes no other right, and the contract is not told without
	// it.
	may = namingtest.Guard{"register:bank"}
	s.must(t, "join", join("bank", "once")...)
	may = namingtest.Guard{"register:other"}
	refused("may not register:bank", "join", join("bank", "read-only")...)
	refused("may not register:bank", "leave_dead", "bank")
	refused("may not lookup:bank", "transact", []any{[]any{"name", "bank", 0}}, []any{})

	// Whoever may have a lock can take it away by the lease that it tells, but nothing else that
	// the lease keeps.
	may = all
	lease := s.must(t, "grant", 10.0).(string)
	s.must(t, "lock", "job", lease)
	may = namingtest.Guard{"lock:job"}
	s.must(t, "revoke", lease)
	may = all
	lease = s.must(t, "grant", 10.0).(string)
	s.must(t, "lock", "job", lease)
	s.must(t, "register", "other", uri1, false, nil, lease)
	may = namingtest.Guard{"lock:job"}
	refused("may not register:other", "revoke", lease)
	refused("may not register:other", "grant", 1.0, lease)
	refused("may not register:other", "time_left", lease)
	may = namingtest.Guard{"lock:job", "register:other"}
	if left := s.must(t, "time_left", lease); left != 5.0 {
		t.Errorf("the owner asks for the time left: got %v, want 5 seconds", left)
	}
	if ended := s.must(t, "revoke", lease); ended != true {
		t.Errorf("the owner revokes the lease: got %v", ended)
	}
}

// The members of an active/standby group need no permission for locks to hand over.
func TestActiveMarksGoWithTheGroup(t *testing.T) {
	t.Parallel()
	may := namingtest.Guard{"register:bank"}
	s := newSubjectWith(ServerOptions{URI: ownURI, Guard: &may})
	lease := s.must(t, "grant", 10.0).(string)
	s.must(t, "lock", "$active.bank@1", lease)
	for _, lock := range []string{"$active.other@1", "$active.bank", "bank@1"} {
		if _, err := s.call(t, "lock", lock, lease); !errors.Is(err, python.PermissionError) {
			t.Errorf("lock %s: got %v, want a PermissionError", lock, err)
		}
	}
	if locks := s.must(t, "locks").([]any); len(locks) != 1 {
		t.Errorf("a member sees the locks %v, want its own", locks)
	}
	may = namingtest.Guard{"register:other"}
	if _, err := s.call(t, "revoke", lease); !errors.Is(err, python.PermissionError) {
		t.Errorf("a stranger revokes the lease: got %v, want a PermissionError", err)
	}
	may = namingtest.Guard{"register:bank"}
	s.must(t, "revoke", lease)
}

// TestRulesUnknown: who asks for a list, or for changes, is sent to another node.  An empty answer
// would mean that there is nothing, and a watch would go on after the changes that it did not get.
func TestRulesUnknown(t *testing.T) {
	t.Parallel()
	s := newSubjectWith(ServerOptions{URI: ownURI, Guard: &namingtest.GuardWithoutRules{}})
	for method, args := range map[string][]any{
		"list": {}, "yplookup": {[]any{"a"}}, "changes": {0}, "list_at": {1}, "groups": {}, "locks": {}, "rules": {},
	} {
		if got, err := s.call(t, method, args...); !errors.Is(err, python.ConnectionClosedError) {
			t.Errorf("%s: got %v, %v; want that another node is asked", method, got, err)
		}
	}
}
