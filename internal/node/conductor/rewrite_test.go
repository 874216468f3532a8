package conductor

import (
	"errors"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

func TestRewriteRefusesStockServers(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		err := w.operateAt("rewrite", nil, "bank")
		if !errors.Is(err, python.ValueError) || !strings.Contains(err.Error(), "stock servers") {
			t.Errorf("got %v, want a ValueError that names stock servers", err)
		}
	})
}
