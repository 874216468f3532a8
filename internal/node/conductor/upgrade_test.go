package conductor

import (
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
)

func TestMemberDecidesWhatIsARead(t *testing.T) {
	inBothModes(t, "p", func(w *shop) {
		busy, idle := w.proxy("b", "shop"), w.proxy("b", "shop")
		w.check(busy.Call(w.Context(), "statement", nil))
		w.check(idle.Call(w.Context(), "statement", nil))
		w.upgraded.Store(true)
		w.hire("p")
		synctest.Wait()
		if err := busy.Call(w.Context(), "statement", nil); core.OutcomeOf(err) != core.CallNotExecuted {
			w.Errorf("with the old contract: got %v, want a refusal", err)
		}
		w.check(busy.Call(w.Context(), "statement", nil))
		w.hire("p")
		w.wantTotal(1)

		connected := func() int {
			s := w.nodes["b"].service
			s.mu.Lock()
			defer s.mu.Unlock()
			return len(s.watches["shop"].clients)
		}
		if time.Sleep(5 * interfacePoll); connected() != 1 {
			w.Errorf("%d clients are connected, want only the one with the new interface", connected())
		}
	})
}

func stateFile(state any, calls ...any) []byte {
	file, _ := python.Marshal{}.AppendValue(nil, state)
	file, _ = python.Marshal{}.AppendValue(file, append([]any{}, calls...))
	return file
}

func TestLoad(t *testing.T) {
	inBothModes(t, "p q", func(w *shop) {
		keyed := failover.Number{Sequence: 1, Floor: 1}.Context(w.Context())
		w.check(w.proxy("b", "shop").Call(keyed, "work", nil, 0))
		for want, file := range map[string][]byte{
			"no file of a state":  []byte("{}"),
			"lacks 1 later calls": stateFile(7, []byte("call")),
			"no member accepts":   stateFile("text"),
			"a Decimal":           stateFile(-7),
		} {
			w.wantError(w.operate(time.Minute, "load", file), want)
			w.wantTotal(1)
		}
		w.check(w.operate(time.Minute, "load", stateFile(7, []byte("call")), true))
		w.check(w.proxy("b", "shop").Call(keyed, "work", nil, 0)) // still a duplicate
		w.check(w.call(time.Second, "work", 0))
		w.elect("b")
		w.wantTotal(8)
	})
}

func TestLoadLargeState(t *testing.T) {
	inTestbed(t, func(w *testbed) {
		file := stateFile(map[string]any{strings.Repeat("x", 3*maxRecordBytes): 1, "irmen": 5})
		if err := w.proxy("b", ObjectID).Call(w.Context(), "load", nil, "bank", file); err != nil {
			w.Fatal(err)
		}
		w.agree(5)
	})
}

func TestTruncatedStateFileIsRefused(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 100 {
		calls := make([]any, random.IntN(3))
		file := stateFile([]any{random.Int64(), strings.Repeat("x", random.IntN(300)), map[string]any{"k": random.Float64()}}, calls...)
		if _, n, err := parseStateFile(file); err != nil || n != len(calls) {
			t.Fatalf("%q: got %d calls, %v", file, n, err)
		}
		cut := file[:random.IntN(len(file))]
		if _, _, err := parseStateFile(cut); err == nil {
			t.Errorf("%q was accepted", cut)
		}
	}
}
