package bufpool

import "testing"

func TestKeepSmall(t *testing.T) {
	t.Parallel()
	for size, want := range map[int]int{0: 0, 100: 100, 2 << 10: keepSmallBytes, keepSmallBytes + 1: 0, keepBufferBytes + 1: 0} {
		if got := KeepSmall(make([]byte, size/2, size)); cap(got) != want || len(got) != 0 {
			t.Errorf("of a buffer of %d bytes: %d bytes of %d are kept, want 0 of %d", size, len(got), cap(got), want)
		}
	}
}
