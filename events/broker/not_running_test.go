package broker

import "testing"

// TestCheckClusterBeforeRun covers the first check of read_events, on a broker that has no cluster yet.
func TestCheckClusterBeforeRun(t *testing.T) {
	t.Parallel()
	err := New(Options{}).durable.checkCluster("")
	if err == nil || err.Error() != errNotRunning().Error() {
		t.Errorf("got %v, want %v", err, errNotRunning())
	}
}
