package pyrocluster_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/server/servertest"
)

// The packages below this one take their nodes from the same variable.
func TestLocateUsesTheVariable(t *testing.T) {
	intended := startNode(t).Addr()
	_, port, _ := strings.Cut(servertest.Start(t, 1).Addrs()[0], ":")
	t.Setenv("PYRO_NS_PORT", port)
	ns, err := naming.Locate(t.Context(), nil, naming.ClientOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer ns.Close()
	if got := ns.Addresses(); !slices.Equal(got, []string{intended}) {
		t.Errorf("got the nodes %q, want %s", got, intended)
	}
	t.Setenv("PCLUSTER_NS", intended+",")
	if _, err := naming.Locate(t.Context(), nil, naming.ClientOptions{}); err == nil || !strings.Contains(err.Error(), "PCLUSTER_NS") {
		t.Errorf("got %v, want an error that names the variable", err)
	}
}
