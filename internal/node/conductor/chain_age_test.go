package conductor

import (
	"testing"

	"github.com/pyro-cluster/pyro-cluster/failover"
)

// Neither a large delta nor a request for the state may copy the reply cache to the log.
func TestOldRepliesDoNotGrowTheLogOfTables(t *testing.T) {
	withScrolls(t, "p", func(w *scrolls) {
		oldClient := failover.Number{Sequence: 1, Floor: 1}.Context(w.Context())
		w.check(w.client.Call(oldClient, "paint", nil, scrollBytes/2))
		before := w.logBytes()
		w.check(w.client.Call(w.Context(), "rewrite", nil, maxRecordBytes+1))
		for i := range 3 {
			w.expect(w.client, scrollBytes+i+1, "add", 1)
			w.must("state", nil, "scroll", true)
		}
		if grown := w.logBytes() - before; grown > maxRecordBytes*5/4 {
			t.Errorf("the log has grown by %d bytes, want about %d", grown, maxRecordBytes)
		}
	})
}
