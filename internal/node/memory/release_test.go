package memory

import "testing"

func TestUsage(t *testing.T) {
	t.Parallel()
	const mb = 1 << 20
	before := usage{allocated: 1000 * mb}
	for _, tt := range []struct {
		name string
		now  usage
		want bool
	}{
		{"calm after much work", usage{allocated: 1001 * mb, live: 50 * mb, objects: 100 * mb}, true},
		{"calm, with room for new objects", usage{allocated: 1001 * mb, live: 50 * mb, objects: 51 * mb, free: 50 * mb}, true},
		{"still at work", usage{allocated: 1010 * mb, live: 50 * mb, objects: 100 * mb}, false},
		{"little garbage", usage{allocated: 1001 * mb, live: 50 * mb, objects: 60 * mb}, false},
		{"little garbage for so much data", usage{allocated: 1001 * mb, live: 500 * mb, objects: 600 * mb}, false},
		{"just collected", usage{allocated: 1001 * mb, live: 50 * mb, objects: 49 * mb}, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			if got := tt.now.isWasteful(before); got != tt.want {
				t.Errorf("%+v after %+v: got %t, want %t", tt.now, before, got, tt.want)
			}
		})
	}
}
