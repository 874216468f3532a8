package env

import (
	"reflect"
	"strings"
	"testing"
)

// TestContextIsForItsNodes: nodes that a context does not name get neither its secret nor its
// certificates.
func TestContextIsForItsNodes(t *testing.T) {
	t.Parallel()
	e := &Env{Security: Security{SecretFile: "s", CA: "c"}}
	if got := e.SecurityFor([]string{"x:1"}); got != &e.Security {
		t.Errorf("without a context: got %+v, want what the flags say", got)
	}
	e.ContextNodes = []string{"a:1", "b:1", "c"}
	for nodes, want := range map[string]*Security{"c:9090": &e.Security, "c:1": {}, "a:1,b:1": &e.Security, "b:1": &e.Security, "a:1,x:1": {}, "x:1": {}} {
		if got := e.SecurityFor(strings.Split(nodes, ",")); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, want %+v", nodes, got, want)
		}
	}
}
