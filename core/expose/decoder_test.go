package expose

import (
	"strings"
	"testing"
)

func TestShareTexts(t *testing.T) {
	t.Parallel()
	var want []string
	var e Encoder
	for i := range 300 {
		want = append(want, strings.Repeat("aé€", i), "", strings.Repeat("x", i%7*blockBytes/3))
	}
	for _, text := range want {
		e.String(text)
	}
	var d Decoder
	d.B, d.Left = e.B, e.N
	d.ShareTexts()
	var got []string
	for d.More() {
		got = append(got, d.String())
	}
	if d.Err() != nil || len(got) != len(want) {
		t.Fatalf("got %d texts, %v, want %d", len(got), d.Err(), len(want))
	}
	clear(e.B) // the texts must not need it
	for i := range want {
		if got[i] != want[i] {
			t.Errorf("text %d: got %q, want %q", i, got[i], want[i])
		}
	}
}

// A daemon uses one decoder for many calls.  None may get the texts of an earlier one.
func TestShareTextsOfArguments(t *testing.T) {
	t.Parallel()
	d := Decoder{Method: &Method{Name: "m"}}
	for _, want := range []string{"the first text", "second"} {
		d.B, d.Left = append([]byte{0xa0 | byte(len(want))}, want...), 1
		d.ShareTexts()
		if got := d.String(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
