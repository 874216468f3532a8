package gateway

import (
	"math/rand/v2"
	"testing"
)

// TestArgumentsKeepTheirDigits: JSON that is written in the gateway's own spacing goes on unchanged.
func TestArgumentsKeepTheirDigits(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	leaves := []string{
		"1.123456789012345678", "2.50", "-0.0", "1e400", "1.5E-7", "12", "-3", "123456789012345678901234567890",
		"NaN", "-Infinity", "null", "true", `"1.10"`, `"a \"2.5\" NaN\\"`, "[]", "{}",
	}
	var generate func(depth int) string
	generate = func(depth int) string {
		if depth == 0 || random.IntN(3) == 0 {
			return leaves[random.IntN(len(leaves))]
		}
		first, second := generate(depth-1), generate(depth-1)
		if random.IntN(2) == 0 {
			return "[" + first + ", " + second + "]"
		}
		keys := []string{`"a"`, `"3.5"`} // they may repeat
		return "{" + keys[random.IntN(len(keys))] + ": " + first + ", " + keys[random.IntN(len(keys))] + ": " + second + "}"
	}
	for range 1000 {
		text := generate(4)
		value, err := argumentsFromJSON([]byte(text))
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		if got, err := toJSON(value); err != nil || string(got) != text {
			t.Fatalf("got %s, %v, want %s", got, err, text)
		}
	}
}
