package msgpack_test

import (
	"math/rand/v2"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/internal/msgpack"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// The daemon relies on this: a request whose arguments are plain can always be decoded.
func TestPlainArgumentsDecode(t *testing.T) {
	t.Parallel()
	tokens := []string{
		"\x01", "\xc0", "\xc3", "\xcd\x01\x00", "\xa1a", "\xa1\xff", "\xc4\x01\xff", "\xd4\x07\x00",
		"\x90", "\x91", "\x92", "\x80", "\x81", "\x82", "\xa9__class__", "\xaePyro5.core.URI",
	}
	random := rand.New(rand.NewPCG(1, 2))
	plain, undecodable := 0, 0
	for range 20_000 {
		b := []byte{0x91 + byte(random.IntN(2))}
		for range 1 + random.IntN(5) {
			b = append(b, tokens[random.IntN(len(tokens))]...)
		}
		b = append(b, 0x80) // no keyword arguments
		var args msgpack.Arguments
		if !args.Scan(b) {
			continue
		}
		_, err := python.Msgpack{}.ParseRequest(append(msgpack.AppendTarget(nil, "o", "m"), b...))
		switch {
		case args.IsPlain() && err != nil:
			t.Fatalf("%q is plain, but: %v", b, err)
		case args.IsPlain():
			plain++
		case err != nil:
			undecodable++
		}
	}
	if plain < 100 || undecodable < 100 {
		t.Errorf("got %d plain and %d undecodable requests, want 100 of each at least", plain, undecodable)
	}
}
