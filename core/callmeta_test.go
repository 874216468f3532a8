package core

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// Annotations that are set one by one give the bytes that a map of them does, and leave the
// contexts before as they were.
func TestAnnotate(t *testing.T) {
	t.Parallel()
	ids := []string{"AAAA", "BLBI", "PCRC", "PCSQ", "zzzz"}
	random := rand.New(rand.NewPCG(1, 2))
	var made []*callMeta
	var want []map[string][]byte
	ctx, model := t.Context(), map[string][]byte{}
	for range 200 {
		var v *callMeta
		ctx, v = extendCallMeta(ctx)
		id, data := ids[random.IntN(len(ids))], bytes.Repeat([]byte{'x'}, random.IntN(20))
		if random.IntN(3) == 0 {
			v.remove(id)
			delete(model, id)
		} else {
			v.annotate(id, data)
			model[id] = data
		}
		made, want = append(made, callMetaFrom(ctx)), append(want, maps.Clone(model))
	}
	for i, v := range made {
		if b, _ := wire.AppendAnnotations(nil, want[i]); !bytes.Equal(v.Annotations, b) || v.Err != nil {
			t.Fatalf("step %d: got %q, %v, want %q", i, v.Annotations, v.Err, b)
		}
	}
}

func TestFitsPacked(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		v    *callMeta
		want bool
	}{
		"none":           {&noCallMeta, true},
		"small":          {noCallMeta.with("ABCD", []byte("x")), true},
		"large":          {noCallMeta.with("ABCD", make([]byte, wire.MaxPackedPart)), false},
		"bad id":         {noCallMeta.with("ABC", nil), false},
		"correlation id": {&callMeta{HasCorrelationID: true}, false},
	} {
		if got := test.v.fitsPacked(); got != test.want {
			t.Errorf("%s: got %t, want %t", name, got, test.want)
		}
	}
}
