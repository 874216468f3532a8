package nodelist

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// Quotes and spaces around addresses change nothing.
func TestSplitIgnoresSpelling(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	pick := func(texts ...string) string { return texts[random.IntN(len(texts))] }
	for range 500 {
		var want, spelled []string
		for range 1 + random.IntN(4) {
			address, quote := pick("n1", "n2:9090", "[::1]:1", "./u:sock"), pick("", `"`)
			want = append(want, address)
			spelled = append(spelled, pick("", " ")+quote+address+quote)
		}
		text := strings.Join(spelled, ",") + pick("", " ", "\r\n")
		if got, err := Split(text); err != nil || !slices.Equal(got, want) {
			t.Fatalf("%q: got %q, %v, want %q", text, got, err, want)
		}
	}
}

func TestSplitRefuses(t *testing.T) {
	t.Parallel()
	for _, text := range []string{" ", `""`, `"a`, "a\nb"} {
		if got, err := Split(text); err == nil {
			t.Errorf("%q: got %q, want an error", text, got)
		}
	}
}
