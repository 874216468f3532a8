package replycache

import (
	"testing"
	"time"
)

func BenchmarkCall(b *testing.B) {
	for _, dir := range []string{"", b.TempDir()} {
		b.Run("file="+map[bool]string{true: "yes", false: "no"}[dir != ""], func(b *testing.B) {
			store := newStore(b, Options{Dir: dir})
			s, err := store.Open(time.Minute)
			if err != nil {
				b.Fatal(err)
			}
			answer := make([]byte, 45)
			for n := uint64(1); b.Loop(); n++ {
				c, err := s.Begin(CallAt(uint16(n%16), n))
				if err != nil {
					b.Fatal(err)
				}
				c.Answer(answer, nil, nil)
			}
		})
	}
}
