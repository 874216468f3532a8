package agents

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/minio/minlz"
)

func TestCompress(t *testing.T) {
	t.Parallel()
	var text, room []byte
	for i := 0; len(text) <= minlz.MaxBlockSize; i++ {
		text = fmt.Appendf(text, "line %d, ", i*i)
	}
	for _, n := range []int{0, minlz.MaxBlockSize, inlineBytes + 1, 1, len(text)} {
		var err error
		if room, err = compress(room, text[:n]); err != nil {
			t.Fatal(err)
		}
		//lint:ignore SA1019 that is how those versions wrote it
		for how, block := range map[string][]byte{"now": room, "by an earlier version": s2.Encode(nil, text[:n])} {
			if got, err := expand(block); err != nil || !bytes.Equal(got, text[:n]) {
				t.Errorf("%d bytes, compressed %s: got %d other ones, %v", n, how, len(got), err)
			}
		}
	}
}
