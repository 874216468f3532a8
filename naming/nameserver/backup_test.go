package nameserver

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// TestSlowBackup has little to send, but has to send it before the client gives up.
func TestSlowBackup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var sent []int
		c := &chunkWriter{sent: time.Now(), yield: func(part any, _ error) bool { sent = append(sent, len(part.([]byte))); return true }}
		for range 6 {
			if _, err := c.Write([]byte("x")); err != nil {
				t.Fatal(err)
			}
			time.Sleep(backupFlushInterval / 2)
		}
		if !slices.Equal(sent, []int{4}) {
			t.Errorf("sent in %v: got %v bytes, want 4", 3*backupFlushInterval, sent)
		}
	})
}
