package protocol

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// decoderOf returns a result that is a list of texts.
func decoderOf(t testing.TB, texts []string) *expose.Decoder {
	t.Helper()
	b, err := python.Msgpack{}.AppendValue(nil, append([]string{}, texts...))
	if err != nil {
		t.Fatal(err)
	}
	d := new(expose.Decoder)
	d.B, d.Left = b, 1
	return d
}

func TestBlocks(t *testing.T) {
	t.Parallel()
	tags := [][]string{nil, nil, {"a"}, {"a"}, {"", "3:x", "="}, {strings.Repeat("ä", BlockBytes)}, {"a"}}
	var w BlockWriter
	var want []string
	for i := range 500 {
		f := record{strings.Repeat("=1:", i%5), fmt.Sprintf("PYRO:o%d@h:1", i), tags[i%len(tags)]}
		if i == 77 {
			f.uri = "no URI"
		} else {
			want = append(want, fmt.Sprintf("%q %s %q", f.name, f.uri, f.tags))
		}
		w.Add(f.name, f.uri, f.tags)
	}
	blocks, err := ReadBlocks(decoderOf(t, w.End()))
	if err != nil || len(blocks) < 2 {
		t.Fatalf("got %d blocks, %v", len(blocks), err)
	}
	var entries []Entry
	bad := 0
	EachEntry(blocks, func(_ string, e Entry) bool { entries = append(entries, e); return true }, func(string, error) { bad++ })
	var got []string
	for _, e := range entries {
		got = append(got, fmt.Sprintf("%q %s %q", e.Name, e.URI, e.Tags))
		clear(e.Tags) // they are the caller's own
	}
	if !slices.Equal(got, want) || bad != 1 {
		t.Errorf("got %d entries and %d bad ones, want the %d that were written and one", len(got), bad, len(want))
	}
}

func TestMalformedBlocks(t *testing.T) {
	t.Parallel()
	const whole = "1:n10:PYRO:o@h:12:1:a1:b"
	blocks := []string{":", "x", "1;n0:0:", "99999999999999999999999:", "1:n1:u9:"}
	for n := 1; n < len(whole); n++ {
		blocks = append(blocks, whole[:n])
	}
	for _, block := range blocks {
		if got, err := ReadBlocks(decoderOf(t, []string{block, whole})); err == nil {
			t.Errorf("%q: got %q, want an error", block, got)
		}
	}
	if _, err := ReadBlocks(decoderOf(t, []string{whole})); err != nil {
		t.Errorf("%q: %v", whole, err)
	}
}
