package escape

import (
	"encoding/json"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"
)

func TestString(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"naïve\t日本\r\n\uFFFD\n": "naïve\t日本\r\n\uFFFD\n",
		"a\u202eb\u2028":        `a\u202eb\u2028`,
		"\x1b[31m":              `\u001b[31m`,
		"a\rb\a\x7f\u009b":      `a\u000db\u0007\u007f\u009b`,
		"\x9b\xe2\x82":          `\x9b\xe2\x82`,
	} {
		if got := String(text); got != want {
			t.Errorf("String(%q) = %q, want %q", text, got, want)
		}
	}
}

// The output has no control characters, does not depend on where writes are split, and leaves the
// meaning of JSON unchanged.
func TestProperties(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	pieces := []string{"a", `\`, `"`, "\r", "\n", "\t", "\x1b", "\x7f", "\u009b", "\x9b", "\xc2", "\xf0\x9f", "é", "日", "😀"}
	for range 2000 {
		text := ""
		for range random.IntN(12) {
			text += pieces[random.IntN(len(pieces))]
		}
		text += "\n"
		var out strings.Builder
		w := &writer{w: &out}
		for rest := text; rest != ""; {
			n := 1 + random.IntN(len(rest))
			w.Write([]byte(rest[:n]))
			rest = rest[n:]
		}
		visible := strings.NewReplacer("\r\n", "", "\n", "", "\t", "").Replace(out.String())
		if out.String() != String(text) || !utf8.ValidString(visible) || strings.ContainsFunc(visible, unicode.IsControl) {
			t.Fatalf("%q: got %q in pieces and %q at once", text, out.String(), String(text))
		}
		text = strings.ToValidUTF8(text, "")
		encoded, _ := json.Marshal(text)
		var decoded string
		if err := json.Unmarshal([]byte(String(string(encoded))), &decoded); err != nil || decoded != text {
			t.Fatalf("%q as JSON: got %q, %v", text, decoded, err)
		}
	}
}

func TestPipesAreUnchanged(t *testing.T) {
	t.Parallel()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	if got := Terminal(w); got != w {
		t.Errorf("got a %T, want the pipe itself", got)
	}
}
