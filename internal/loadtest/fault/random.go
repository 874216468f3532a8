package fault

import (
	"math/rand/v2"
	"time"
)

// Any is the target of a [Random] fault that stands for any one process: in half of the rounds an
// object server, in a quarter the leader, and in a quarter a follower.
const Any = "any"

var (
	randomKinds = []Kind{Kill, Pause}
	anyTargets  = []string{"replica", "replica", "leader", "follower"}
)

// applyRandom applies a round of a Random fault, unless an earlier one is still in flight: a
// process may take longer to start than the schedule allows for.
func (r *runner) applyRandom(f round) {
	busy := &r.busy[f.index]
	if busy.Swap(true) {
		return
	}
	rng := r.rng(f)
	l := r.inject(f.draw(rng), rng)
	r.active.Go(func() {
		defer busy.Store(false)
		if len(l.undos) > 0 {
			r.outlast(l)
		}
	})
}

// draw picks the concrete fault for a round of a Random fault.  The text of the resulting spec
// reproduces it.
func (f round) draw(rng *rand.Rand) round {
	s := Spec{Kind: randomKinds[rng.IntN(len(randomKinds))], Target: f.spec.Target, At: f.at}
	if s.Target == Any {
		s.Target = anyTargets[rng.IntN(len(anyTargets))]
	}
	s.Duration = time.Duration(rng.Int64N(int64(f.spec.Duration))).Truncate(time.Millisecond) + time.Millisecond
	s.Duration = min(s.Duration, f.spec.Duration)
	return round{spec: s, index: f.index, n: 1, at: f.at}
}
