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

func TestGCPercent(t *testing.T) {
	t.Parallel()
	const mb = 1 << 20
	for _, tt := range []struct {
		name string
		now  usage
		want int
	}{
		{"idle", usage{allocated: mb, live: 8 * mb}, 100},
		{"busy before the first collection", usage{allocated: 10 * mb}, 400},
		{"busy with a small heap", usage{allocated: 10 * mb, live: 8 * mb}, 400},
		{"busy with a medium heap", usage{allocated: 10 * mb, live: 20 * mb}, 200},
		{"busy with a large heap", usage{allocated: 10 * mb, live: 500 * mb}, 100},
	} {
		if got := tt.now.gcPercent(usage{}); got != tt.want {
			t.Errorf("%s: got GOGC %d, want %d", tt.name, got, tt.want)
		}
	}
}
