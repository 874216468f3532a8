package python

import (
	"strings"
	"testing"
)

func TestAbbreviatedTextOfEveryLength(t *testing.T) {
	t.Parallel()
	for _, letter := range []string{"a", "é", "€", "𝄞"} {
		for n := range 200 {
			want := `"` + strings.Repeat(letter, min(n, 40)) + `"`
			if n > 40 {
				want += "..."
			}
			if got := abbreviated(strings.Repeat(letter, n)); got != want {
				t.Fatalf("%d times %s: got %s, want %s", n, letter, got, want)
			}
		}
	}
}
