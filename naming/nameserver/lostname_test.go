package nameserver

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/namerules"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/namingtest"
)

func TestLostNameIsAwaitedOnlyForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := namingtest.NewStore(Prepare)
		store.Do(t, fsm.Command{Kind: fsm.KindGrantLease, Lease: fsm.Lease{ID: "lease", TTL: time.Second}})
		store.Do(t, withLease("lease", fsm.Command{Kind: fsm.KindJoin, Name: "solver", Member: fsm.Member{ID: "a", URI: "PYRO:solver@127.0.0.1:1"}}))
		store.Do(t, fsm.Command{Kind: fsm.KindExpireLeases, Names: []string{"lease"}})
		for _, want := range []bool{true, false} {
			time.Sleep(mayReturnFor - time.Second)
			if got := namerules.MayReturn(notFound(store.State.View(), "solver")); got != want {
				t.Errorf("that the name may return is %v, want %v", got, want)
			}
		}
	})
}
