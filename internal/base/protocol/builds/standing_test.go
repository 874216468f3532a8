package builds_test

import (
	"math/rand/v2"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
)

func TestStandingIsParsed(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	words := []string{"v1", "a:b", "standby", "blocked", "1", "é", ":"}
	for range 500 {
		word := func() string { return words[random.IntN(len(words))] }
		tail := builds.Tail{Build: word(), Last: random.Uint64()}
		for _, want := range []builds.Standing{
			{Build: word(), Since: random.Uint64()},
			{Build: word(), Obstacle: word() + ": " + word() + "\n" + word()},
			{Build: word(), Obstacle: tail.Obstacle()},
		} {
			if got := builds.ParseStanding("unready: " + want.String()); got != want {
				t.Fatalf("got %+v, want %+v", got, want)
			}
		}
		if got, ok := (builds.Standing{Obstacle: tail.Obstacle()}).Tail(); got != tail || !ok {
			t.Fatalf("got %+v, want %+v", got, tail)
		}
	}
}
