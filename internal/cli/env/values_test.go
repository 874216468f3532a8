package env

import "testing"

func TestParseSize(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]int64{"0": 0, "17": 17, "10GiB": 10 << 30, "1.5mb": 1_500_000, "2KB": 2000, "8B": 8, "256Mi": 256 << 20, "0.5": -1, "GB": -1, "-1": -1, "x": -1, "1e30TB": -1} {
		if got, err := ParseSize(text); got != max(want, 0) || (err != nil) != (want < 0) {
			t.Errorf("size %q: got %v, %v, want %v", text, got, err, want)
		}
	}
}
