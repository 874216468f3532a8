package nameserver

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/namingtest"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

const (
	uriA = "PYRO:a@h1:1"
	uriB = "PYRO:b@h2:2"
)

// step is one call and what must come of it.
type step struct {
	method string
	args   []any
	want   any
	class  python.ExceptionClass // the expected exception's class, if any
	text   string                // the exception's text; a final "*" makes it a prefix
}

func args(a ...any) []any { return a }

func call(method string, want any, a ...any) step {
	return step{method: method, args: a, want: want}
}

func fails(method string, class python.ExceptionClass, text string, a ...any) step {
	return step{method: method, args: a, class: class, text: text}
}

func pair(uri string, tags ...any) python.Tuple {
	return python.Tuple{uri, python.Set(append([]any{}, tags...))}
}

type dict = map[string]any

var own = ownURI.String()

// TestRules follows Pyro5's nameserver.py line by line.
func TestRules(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name  string
		steps []step
	}{
		{"a fresh name server has its own entry", []step{
			call("count", 1),
			call("list", dict{protocol.ObjectID: own}),
			call("lookup", ownURI, protocol.ObjectID),
			call("lookup", python.Tuple{ownURI, python.Set{ownTag}}, protocol.ObjectID, true),
			call("list", dict{protocol.ObjectID: pair(own, ownTag)}, python.Kwargs{"return_metadata": true}),
			call("ping", nil),
		}},
		{"register and lookup", []step{
			call("register", nil, "a", uriA),
			call("lookup", uri(uriA), "a"),
			call("lookup", uri(uriA), python.Kwargs{"name": "a"}),
			call("count", 2),
			call("list", dict{"a": uriA, protocol.ObjectID: own}),
		}},
		{"a name is any text", []step{
			call("register", nil, "", uriA),
			call("register", nil, "ключ €", uriB),
			call("lookup", uri(uriA), ""),
			call("lookup", uri(uriB), "ключ €"),
		}},
		{"uri as a class, and kept as text as it came", []step{
			call("register", nil, "a", uri(uriA)),
			call("register", nil, "b", "pyro:b@h2:2"),
			call("list", dict{"a": uriA}, "a"),
			call("list", dict{"b": "pyro:b@h2:2"}, "b"),
			call("lookup", uri(uriB), "b"),
		}},
		{"uris of names and tags are registered too", []step{
			call("register", nil, "a", "PYRONAME:other"),
			call("register", nil, "b", "PYROMETA:x,y"),
			call("lookup", uri("PYRONAME:other"), "a"),
			call("lookup", uri("PYROMETA:x,y"), "b"),
		}},
		{"register overwrites, and clears tags", []step{
			call("register", nil, "a", uriA, false, []any{"x"}),
			call("lookup", python.Tuple{uri(uriA), python.Set{"x"}}, "a", true),
			call("register", nil, "a", uriB),
			call("lookup", python.Tuple{uri(uriB), python.Set{}}, "a", true),
		}},
		{"register safe", []step{
			call("register", nil, "a", uriA, true),
			fails("register", python.NamingError, "name already registered: a", "a", uriB, true),
			fails("register", python.NamingError, "name already registered: a", "a", uriB, python.Kwargs{"safe": int64(1)}),
			call("lookup", uri(uriA), "a"),
			call("register", nil, "a", uriB, 0.0),
			call("lookup", uri(uriB), "a"),
		}},
		{"register refuses", []step{
			fails("register", python.PyroError, "invalid uri*", "a", "nonsense"),
			fails("register", python.PyroError, "invalid uri*", "a", ""),
			fails("register", python.TypeError, "only URIs or strings can be registered", "a", int64(5)),
			fails("register", python.TypeError, "only URIs or strings can be registered", "a", nil),
			fails("register", python.TypeError, "name must be a str", int64(5), uriA),
			fails("register", python.TypeError, "name must be a str", nil, uriA),
			fails("register", python.TypeError, "metadata should not be a str, but another iterable (set, list, etc)", "a", uriA, false, "x"),
			fails("register", python.TypeError, "metadata should not be a str, but another iterable (set, list, etc)", "a", uriA, false, ""),
			fails("register", python.TypeError, "'int' object is not iterable", "a", uriA, false, int64(5)),
			fails("register", python.TypeError, "'bool' object is not iterable", "a", uriA, false, true),
			fails("register", python.TypeError, "metadata must be strings, not int", "a", uriA, false, []any{int64(1)}),
			fails("register", python.TypeError, "unhashable type: 'list'", "a", uriA, false, []any{[]any{}}),
			call("count", 1),
		}},
		{"metadata is any collection", []step{
			call("register", nil, "a", uriA, false, python.Set{"x", "y", "x"}),
			call("lookup", python.Tuple{uri(uriA), python.Set{"x", "y"}}, "a", true),
			call("register", nil, "a", uriA, false, python.Tuple{"y", "X"}),
			call("lookup", python.Tuple{uri(uriA), python.Set{"X", "y"}}, "a", true),
			call("register", nil, "a", uriA, false, python.FrozenSet{"z"}),
			call("lookup", python.Tuple{uri(uriA), python.Set{"z"}}, "a", true),
			call("register", nil, "a", uriA, false, dict{"k": int64(1)}),
			call("lookup", python.Tuple{uri(uriA), python.Set{"k"}}, "a", true),
			call("register", nil, "a", uriA, false, []any{}),
			call("lookup", python.Tuple{uri(uriA), python.Set{}}, "a", true),
		}},
		{"lookup takes the truth value of return_metadata", []step{
			call("register", nil, "a", uriA, false, []any{"x"}),
			call("lookup", uri(uriA), "a", 0.0),
			call("lookup", uri(uriA), "a", nil),
			call("lookup", python.Tuple{uri(uriA), python.Set{"x"}}, "a", 1.0),
			call("lookup", python.Tuple{uri(uriA), python.Set{"x"}}, "a", python.Kwargs{"return_metadata": "yes"}),
		}},
		{"lookup refuses", []step{
			fails("lookup", python.NamingError, "unknown name: a", "a"),
			fails("lookup", python.NamingError, "unknown name: ", ""),
			fails("lookup", python.TypeError, `can only concatenate str (not "int") to str`, int64(5)),
			fails("lookup", python.TypeError, "unhashable type: 'list'", []any{}),
		}},
		{"list by prefix is byte-exact", []step{
			call("register", nil, "Abc", uriA),
			call("register", nil, "abd", uriB),
			call("register", nil, "a%d", uriB),
			call("list", dict{"abd": uriB}, "ab"),
			call("list", dict{"abd": uriB}, python.Kwargs{"prefix": "ab", "regex": ""}),
			call("list", dict{"a%d": uriB}, "a%"),
			call("list", dict{}, "zz"),
			call("list", dict{protocol.ObjectID: own}, "Pyro."),
			call("list", dict{"abd": pair(uriB)}, "ab", nil, int64(1)),
		}},
		{"list by regex matches at the start", []step{
			call("register", nil, "abc", uriA, false, []any{"x"}),
			call("register", nil, "xab", uriB),
			call("list", dict{"abc": uriA}, nil, "ab"),
			call("list", dict{"abc": uriA, "xab": uriB}, python.Kwargs{"regex": ".*ab"}),
			call("list", dict{"abc": uriA}, "", "abc$"),
			call("list", dict{}, nil, "ab$"),
			call("list", dict{"abc": pair(uriA, "x")}, nil, "a|b", true),
			call("list", dict{protocol.ObjectID: own}, nil, "Pyro"),
			fails("list", python.NamingError, "invalid regex: *", nil, "("),
			fails("list", python.NamingError, "invalid regex: look-around is not supported*", nil, "(?=a)"),
			fails("list", python.TypeError, "first argument must be string or compiled pattern", nil, int64(5)),
			fails("list", python.TypeError, "startswith first arg must be str or a tuple of str, not int", int64(5)),
			fails("list", python.ValueError, "you can only filter on one thing at a time", "a", "b"),
			call("list", dict{"abc": uriA, "xab": uriB, protocol.ObjectID: own}, "", ""),
		}},
		{"remove by name", []step{
			call("register", nil, "a", uriA),
			call("register", nil, "b", uriB),
			call("remove", 1, "a"),
			call("remove", 0, "a"),
			call("remove", 0),
			call("remove", 0, ""),
			call("remove", 0, int64(5)),
			fails("remove", python.TypeError, "unhashable type: 'list'", []any{"a"}),
			fails("remove", python.TypeError, "unhashable type: 'dict'", nil, nil, dict{"a": 1}),
			call("count", 2),
		}},
		{"remove: the first argument that is true wins", []step{
			call("register", nil, "a1", uriA),
			call("register", nil, "a2", uriA),
			call("register", nil, "b1", uriA),
			call("remove", 0, "none", "a", "b"),
			call("remove", 2, "", "a", "b"),
			call("remove", 1, nil, "", "b"),
			call("count", 1),
		}},
		{"remove leaves the name server", []step{
			call("register", nil, "Pyro.x", uriA),
			call("remove", 0, protocol.ObjectID),
			call("remove", 1, nil, "Pyro."),
			call("register", nil, "Pyro.x", uriA),
			call("remove", 1, python.Kwargs{"regex": "Pyro"}),
			call("remove", 0, protocol.ObjectID, "nothing"),
			call("register", nil, "a", uriA),
			call("remove", 1, protocol.ObjectID, "a"),
			call("count", 1),
			call("lookup", ownURI, protocol.ObjectID),
		}},
		{"remove refuses", []step{
			fails("remove", python.NamingError, "invalid regex: *", nil, nil, "["),
			fails("remove", python.TypeError, "startswith first arg *", nil, int64(3)),
			fails("remove", python.TypeError, "unhashable type: 'list'", nil, nil, []any{"x"}),
		}},
		{"the own entry stays what it is", []step{
			call("register", nil, protocol.ObjectID, uriA, false, []any{"x"}),
			fails("register", python.NamingError, "name already registered: "+protocol.ObjectID, protocol.ObjectID, uriA, true),
			call("set_metadata", nil, protocol.ObjectID, []any{"x"}),
			call("lookup", python.Tuple{ownURI, python.Set{ownTag}}, protocol.ObjectID, true),
			fails("register", python.TypeError, "only URIs or strings can be registered", protocol.ObjectID, nil),
		}},
		{"set_metadata", []step{
			call("register", nil, "a", uriA, false, []any{"x"}),
			call("set_metadata", nil, "a", python.Set{"y", "z"}),
			call("lookup", python.Tuple{uri(uriA), python.Set{"y", "z"}}, "a", true),
			call("set_metadata", nil, python.Kwargs{"name": "a", "metadata": nil}),
			call("lookup", python.Tuple{uri(uriA), python.Set{}}, "a", true),
			fails("set_metadata", python.NamingError, "unknown name: b", "b", []any{"x"}),
			fails("set_metadata", python.TypeError, "name must be a str", nil, []any{"x"}),
			fails("set_metadata", python.TypeError, "metadata should not be a str, but another iterable (set, list, etc)", "a", "x"),
			fails("set_metadata", python.TypeError, "'float' object is not iterable", "a", 1.5),
		}},
		{"yplookup", []step{
			call("register", nil, "a", uriA, false, []any{"x", "y"}),
			call("register", nil, "b", uriB, false, []any{"y"}),
			call("register", nil, "c", uriB),
			call("yplookup", dict{"a": pair(uriA, "x", "y")}, []any{"y", "x"}),
			call("yplookup", dict{"a": pair(uriA, "x", "y"), "b": pair(uriB, "y")}, python.Set{"y"}),
			call("yplookup", dict{"a": uriA, "b": uriB}, nil, python.Tuple{"x", "y", "z"}, false),
			call("yplookup", dict{}, python.Kwargs{"meta_any": []any{"Y"}}),
			call("yplookup", dict{}, []any{"y", int64(1)}),
			call("yplookup", dict{"a": uriA, "b": uriB}, nil, []any{"y", int64(1)}, 0.0),
			call("yplookup", dict{protocol.ObjectID: own}, []any{ownTag}, nil, false),
			call("yplookup", dict{}),
			call("yplookup", dict{}, []any{}, python.Set{}),
			call("yplookup", dict{}, "", ""),
			fails("yplookup", python.ValueError, "you can't use meta_all or meta_any at the same time", []any{"x"}, []any{"y"}),
			fails("yplookup", python.TypeError, "metadata_all should not be a str, but another iterable (set, list, etc)", "x"),
			fails("yplookup", python.TypeError, "metadata_any should not be a str, but another iterable (set, list, etc)", nil, "x"),
			fails("yplookup", python.TypeError, "'int' object is not iterable", int64(1)),
			fails("yplookup", python.TypeError, "unhashable type: 'dict'", []any{dict{}}),
		}},
		{"a group is one name", []step{
			call("join", "m1", "g", uriA, "m1"),
			call("join", "m1", python.Kwargs{"group": "g", "uri": uri(uriA), "member": "m1", "zone": nil, "weight": int64(0)}),
			call("count", 2),
			call("lookup", uri(uriA), "g"),
			call("list", dict{"g": uriA, protocol.ObjectID: own}),
			call("set_metadata", nil, "g", []any{"x"}),
			call("yplookup", dict{"g": pair(uriA, "x")}, []any{"x"}),
			call("lookup", python.Tuple{uri(uriA), python.Set{"x"}}, "g", true),
			call("leave", true, "g", "m1"),
			fails("lookup", python.NamingError, "unknown name: g", "g"),
		}},
		{"join and leave", []step{
			call("join", uriA, "g", uriA),
			call("join", "two", "g", uriB, "two", "z1", int64(3)),
			call("leave", true, "g", uriA),
			call("leave", false, "g", uriA),
			call("leave", true, python.Kwargs{"group": "g", "member": uri(uriB)}),
			call("leave", false, "g", "two"),
			call("leave", false, "other", "two"),
			call("count", 1),
		}},
		{"join refuses", []step{
			call("register", nil, "a", uriA),
			fails("join", python.NamingError, "cannot join group: *", protocol.ObjectID, uriB),
			fails("join", python.PyroError, "invalid uri*", "g", "x"),
			fails("join", python.TypeError, "group must be a str", nil, uriA),
			fails("join", python.TypeError, "member must be a str", "g", uriA, int64(1)),
			fails("join", python.TypeError, "zone must be a str", "g", uriA, "m", int64(1)),
			fails("join", python.TypeError, "weight must be an int", "g", uriA, "m", "", "1"),
			fails("join", python.TypeError, "weight must be an int", "g", uriA, "m", "", true),
			fails("join", python.ValueError, "weight must be between 0 and 1000000", "g", uriA, "m", "", int64(-1)),
			fails("leave", python.TypeError, "member must be a str", "g", nil),
		}},
		{"names and groups share one name space", []step{
			call("join", uriA, "g", uriA),
			fails("register", python.NamingError, "name already registered: g", "g", uriB, true),
			call("register", nil, "g", uriB),
			call("leave", true, "g", uriA),
			call("lookup", uri(uriB), "g"),
		}},
		{"members of what is no group", []step{
			fails("members", python.NamingError, "unknown name: g", "g"),
			fails("members", python.TypeError, "group must be a str", nil),
			call("register", nil, "a", uriA),
			call("members", group("a", 2, member(uriA, uriA, "", 1, true, "")), "a"),
			call("members", group(protocol.ObjectID, 0, member(own, own, "", 1, true, "")), protocol.ObjectID),
		}},
		{"members", []step{
			call("join", "m2", "g", uriB, "m2", "z", int64(2)),
			call("join", "m1", "g", uriA, "m1"),
			call("members", group("g", 3, member("m1", uriA, "", 1, true, ""), member("m2", uriB, "z", 2, true, "")), "g"),
		}},
		{"the tag of a group", []step{
			call("register", nil, "one", uriA, false, []any{"group:g", "x"}),
			call("register", nil, "two", uriB, false, []any{"group:g"}),
			call("count", 4),
			call("members", group("g", 3, member("one", uriA, "", 1, true, ""), member("two", uriB, "", 1, true, "")), "g"),
			call("remove", 1, "one"),
			call("lookup", uri(uriB), "g"),
			call("set_metadata", nil, "two", nil),
			fails("lookup", python.NamingError, "unknown name: g", "g"),
			fails("register", python.NamingError, "name already registered: two", "two", uriA, true, []any{"group:new"}),
		}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			checkSteps(t, newSubject(), tt.steps)
		})
	}
}

func checkSteps(t *testing.T, s *subject, steps []step) {
	t.Helper()
	for i, st := range steps {
		got, err := s.call(t, st.method, st.args...)
		if st.class != "" {
			namingtest.CheckException(t, err, st.class, st.text)
		} else if err != nil {
			t.Fatalf("step %d: %s%v: %v", i, st.method, st.args, err)
		} else if !reflect.DeepEqual(got, st.want) {
			t.Errorf("step %d: %s%v: got %#v, want %#v", i, st.method, st.args, got, st.want)
		}
	}
}

func group(name string, version int, members ...any) dict {
	return dict{"name": name, "version": uint64(version), "members": members}
}

func member(id, uri, zone string, weight int, alive bool, reason string) dict {
	return dict{"id": id, "uri": uri, "zone": zone, "weight": weight, "alive": alive, "reason": reason, "standby": false}
}

func TestEveryArgumentByKeyword(t *testing.T) {
	t.Parallel()
	want := map[string][]string{
		"ping": nil, "count": nil, "entry": {"name"},
		"lookup":          {"name", "return_metadata"},
		"list":            {"prefix", "regex", "metadata_all", "metadata_any", "return_metadata"}, // the middle two are Pyro4's
		"yplookup":        {"meta_all", "meta_any", "return_metadata"},
		"register":        {"name", "uri", "safe", "metadata", "lease"},
		"register_all":    {"names", "safe"},
		"set_metadata":    {"name", "metadata"},
		"remove":          {"name", "prefix", "regex"},
		"join":            {"group", "uri", "member", "zone", "weight", "style", "lease", "contract", "new_contract"},
		"leave":           {"group", "member"},
		"set_drained":     {"group", "member", "drained"},
		"leave_dead":      {"group"},
		"groups":          {"prefix"},
		"members":         {"group"},
		"grant":           {"ttl", "lease"},
		"renew":           {"leases"},
		"revoke":          {"lease"},
		"time_left":       {"lease"},
		"lock":            {"name", "lease", "value", "wait", "stay", "claim"},
		"unlock":          {"name", "lease", "claim"},
		"locks":           {"prefix"},
		"holder":          {"name"},
		"transact":        {"conditions", "steps", "lease"},
		"revision":        nil,
		"changes":         {"after", "name", "prefix", "tag", "wait"},
		"list_at":         {"revision", "prefix", "form"},
		"report":          {"group", "member", "status"},
		"missing_members": {"members"},
		"members_after":   {"group", "version", "wait"},
		"rules":           nil,
		"set_rules":       {"text", "revision"},
		"explain":         {"action", "name"},
	}
	got := map[string][]string{}
	for _, m := range newSubject().Servant().Methods {
		got[m.Name] = nil
		for _, p := range m.Params {
			got[m.Name] = append(got[m.Name], p.Name)
		}
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("parameters: got %v, want %v", got, want)
	}
}

func TestLookupOfGroup(t *testing.T) {
	t.Parallel()
	s := newSubject()
	for _, id := range []string{"1", "2", "3"} {
		s.must(t, "join", "g", "PYRO:o@h:"+id, id)
	}
	seen := func(rounds int) []string {
		found := map[string]bool{}
		for range rounds {
			found[s.must(t, "lookup", "g").(python.URI).String()] = true
			found[s.must(t, "list", "g").(dict)["g"].(string)] = true
		}
		var uris []string
		for uri := range found {
			uris = append(uris, uri)
		}
		slices.Sort(uris)
		return uris
	}
	steps := []struct {
		name    string
		suspect string
		want    []string
	}{
		{"all alive: each is drawn", "", []string{"PYRO:o@h:1", "PYRO:o@h:2", "PYRO:o@h:3"}},
		{"one suspect: the others", "2", []string{"PYRO:o@h:1", "PYRO:o@h:3"}},
		{"two suspect: the last", "1", []string{"PYRO:o@h:3"}},
		{"none alive: all again", "3", []string{"PYRO:o@h:1", "PYRO:o@h:2", "PYRO:o@h:3"}},
	}
	for _, step := range steps {
		if step.suspect != "" {
			s.store.Suspect(t, "g", step.suspect)
		}
		// To miss one of three in 200 draws has a chance of 3·(2/3)^200, 1e-34.
		if got := seen(100); !slices.Equal(got, step.want) {
			t.Errorf("%s: got %v, want %v", step.name, got, step.want)
		}
	}
	members := s.must(t, "members", "g").(dict)["members"].([]any)
	if got := members[0].(dict); got["alive"] != false || got["reason"] != "test" {
		t.Errorf("suspect member: got %v, want alive false and the reason", got)
	}
}

func TestPickByWeight(t *testing.T) {
	t.Parallel()
	members := []fsm.Member{{ID: "light"}, {ID: "heavy", Weight: 9}}
	heavy := 0
	for range 10_000 {
		if pick(&fsm.Group{Members: members}).ID == "heavy" {
			heavy++
		}
	}
	// 9,000 with a standard deviation of 30.
	if heavy < 8700 || heavy > 9300 {
		t.Errorf("got %d of 10000 for weight 9 against 1, want about 9000", heavy)
	}
	if m := pick(&fsm.Group{}); m.ID != "" {
		t.Errorf("pick of nothing: got %v", m)
	}
}

// A node that cannot answer must say so with an exception that makes stock clients drop the
// connection, never with a NamingError.
func TestStoreDown(t *testing.T) {
	t.Parallel()
	calls := []step{
		{method: "ping"}, {method: "count"}, {method: "list"},
		{method: "lookup", args: args("a")},
		{method: "yplookup", args: args([]any{"x"})},
		{method: "members", args: args("g")},
		{method: "register", args: args("a", uriA)},
		{method: "register", args: args("a", uriA, true)},
		{method: "set_metadata", args: args("a", nil)},
		{method: "remove", args: args("a")},
		{method: "remove", args: args(nil, "a")},
		{method: "remove", args: args(nil, nil, "a")},
		{method: "join", args: args("g", uriA)},
		{method: "leave", args: args("g", uriA)},
	}
	s := newSubject()
	s.store.Fail(namingtest.ErrDown)
	for _, c := range calls {
		_, err := s.call(t, c.method, c.args...)
		namingtest.CheckException(t, err, python.ConnectionClosedError, "name server: this node cannot answer now: no leader")
		if errors.Is(err, python.NamingError) || !errors.Is(err, python.CommunicationError) {
			t.Errorf("%s: got %v, want a CommunicationError", c.method, err)
		}
	}
}

// A change that the store could not take is the caller's mistake, not a node that cannot answer.
func TestTooLong(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", protocol.MaxCommandBytes)
	tags := make([]any, protocol.MaxCommandBytes/8)
	for i := range tags {
		tags[i] = fmt.Sprintf("%06d", i)
	}
	s := NewServer(newFakeStore(), ServerOptions{})
	for name, f := range map[string]func() (any, error){
		"name":   func() (any, error) { return s.register(t.Context(), args(long, uriA, false, nil, nil)) },
		"tags":   func() (any, error) { return s.setMetadata(t.Context(), args("a", tags)) },
		"prefix": func() (any, error) { return s.remove(t.Context(), args(nil, long, nil)) },
		"member": func() (any, error) {
			return s.join(t.Context(), args("g", uriA, long, "", int64(1), "", nil, nil, false))
		},
	} {
		_, err := f()
		if !errors.Is(err, python.ValueError) || !strings.Contains(err.Error(), "want at most 262144") {
			t.Errorf("%s: got %v, want a ValueError with the limit", name, err)
		}
	}
}

func TestPrepare(t *testing.T) {
	t.Parallel()
	s := newSubject()
	s.must(t, "register", "abc", uriA)
	s.must(t, "register", "abd", uriA)
	s.must(t, "join", "abgroup", uriA)
	s.must(t, "register", "x", uriA)
	if got := s.store.Do(t, fsm.Command{Kind: fsm.KindRemoveMatching, Name: "ab[dg]"}).Count; got != 2 {
		t.Errorf("remove: got %v, want 2", got)
	}
	c := s.store.Last(t)
	if c.Kind != fsm.KindRemove || c.Name != "" || !slices.Equal(c.Names, []string{"abd", "abgroup"}) {
		t.Errorf("command in the log: got %+v, want the names", c)
	}
	other := fsm.Command{Kind: fsm.KindRegister, Name: "ab", URI: uriA}
	if got, err := Prepare(s.store.State.View(), other); err != nil || !reflect.DeepEqual(got, other) {
		t.Errorf("another command: got %+v, %v, want it as it was", got, err)
	}
	_, err := Prepare(s.store.State.View(), fsm.Command{Kind: fsm.KindRemoveMatching, Name: "("})
	namingtest.CheckException(t, err, python.NamingError, "invalid regex: *")
}

// Exactly one of many callers wins, so that register can serve as a lock.
func TestRegisterSafeIsAtomic(t *testing.T) {
	t.Parallel()
	s := newSubject()
	const callers = 50
	results := make(chan error, callers)
	for range callers {
		go func() {
			_, err := s.methods["register"].Func(context.Background(), args("lock", uriA, true, nil, nil))
			results <- err
		}()
	}
	won := 0
	for range callers {
		if err := <-results; err == nil {
			won++
		}
	}
	if won != 1 {
		t.Errorf("got %d winners, want 1", won)
	}
}

// TestRegisterTogether: the registrations of a batch share one command, and end with the first that
// is refused.  A second command then registers the names before it.
func TestRegisterTogether(t *testing.T) {
	t.Parallel()
	own := args(protocol.ObjectID, uriA, false, nil, nil)
	for _, tt := range []struct {
		name     string
		calls    [][]any
		results  int
		err      string
		commands int
	}{
		{"all", [][]any{args("a", uriA, false, nil, nil), args("b", uriA, true, nil, nil), args("a", uriB, false, nil, nil)}, 3, "", 1},
		{"refused", [][]any{args("a", uriA, false, nil, nil), args("taken", uriA, true, nil, nil), args("never", uriA, false, nil, nil)}, 1, "name already registered: taken", 2},
		{"no group", [][]any{args("a", uriA, false, nil, nil), args("b", uriA, false, []any{"group:" + protocol.ObjectID}, nil)}, 1,
			"cannot join group: the name is registered as a single object: " + protocol.ObjectID, 2},
		{"bad argument", [][]any{args("a", uriA, false, nil, nil), args("b", 5, false, nil, nil), args("never", uriA, false, nil, nil)}, 1, "", 1},
		{"the name server", [][]any{args("a", uriA, false, nil, nil), own, args("b", uriA, false, nil, nil)}, 3, "", 2},
		{"the name server, refused", [][]any{own, args(protocol.ObjectID, uriA, true, nil, nil)}, 1, "name already registered: " + protocol.ObjectID, 0},
		{"more than a command takes", [][]any{args(strings.Repeat("x", protocol.MaxCommandBytes/2), uriA, false, nil, nil), args(strings.Repeat("y", protocol.MaxCommandBytes/2), uriA, false, nil, nil)}, 2, "", 2},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			s := newSubject()
			s.must(t, "register", "taken", uriA)
			before := s.store.State.View().Revision()
			results, err := s.registerTogether(t.Context(), tt.calls)
			if isBad := tt.name == "bad argument"; len(results) != tt.results || (err != nil) != (tt.err != "" || isBad) || err != nil && !strings.Contains(err.Error(), tt.err) {
				t.Errorf("got %d results, %v, want %d and %q", len(results), err, tt.results, tt.err)
			}
			v := s.store.State.View()
			if got := int(v.Revision() - before); got != tt.commands {
				t.Errorf("got %d commands, want %d", got, tt.commands)
			}
			if _, ok := v.Entry("never"); ok {
				t.Error("a call after the one that failed was run")
			}
		})
	}
}
