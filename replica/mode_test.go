package replica

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/builds"
)

func TestCheckMode(t *testing.T) {
	t.Parallel()
	snapshotPart := part{mark: 7, parts: 1}.event()
	for name, tt := range map[string]struct {
		log, snapshots        [][]byte
		ofActive, ofPrimaries error
	}{
		"new":                    {},
		"foreign events":         {log: [][]byte{nil, nil}},
		"calls":                  {log: [][]byte{nil, {builds.KindCalls}}, ofPrimaries: errStoredAsActive},
		"a build's claim":        {log: [][]byte{builds.ClaimRecord("v")}, ofPrimaries: errStoredAsActive},
		"claimed calls":          {log: [][]byte{{builds.KindClaimedCalls}}, ofPrimaries: errStoredAsActive},
		"only a snapshot":        {snapshots: [][]byte{snapshotPart}, ofPrimaries: errStoredAsActive},
		"a primary's purged log": {log: [][]byte{{kindState}}, snapshots: [][]byte{eventDrained}, ofActive: errStoredAsPrimary},
		"only a handover":        {snapshots: [][]byte{eventDrained}},
	} {
		synctest.Test(t, func(t *testing.T) {
			logOf := func(records [][]byte) *fakeLog {
				l := newFakeLog()
				l.first = 8
				for _, record := range records {
					l.append(t.Context(), 0, record)
				}
				return l
			}
			c := config{log: logOf(tt.log), snapshots: logOf(tt.snapshots)}
			for isPrimary, want := range map[bool]error{false: tt.ofActive, true: tt.ofPrimaries} {
				if err := checkMode(t.Context(), c, isPrimary); err != want {
					t.Errorf("%s, with Primary %t: got %v, want %v", name, isPrimary, err, want)
				}
			}
		})
	}
}

// frozenOnce is a log whose first read gets no answer.  Like a real call, that read fails just before its context ends.
type frozenOnce struct {
	*fakeLog
	hasThawed bool
}

func (l *frozenOnce) read(ctx context.Context, from uint64) ([]event, error) {
	if l.hasThawed {
		return l.fakeLog.read(ctx, from)
	}
	l.hasThawed = true
	end, _ := ctx.Deadline()
	time.Sleep(time.Until(end) - time.Microsecond)
	return nil, context.DeadlineExceeded
}

func TestCheckModeOutlastsAFrozenNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := &frozenOnce{fakeLog: newFakeLog()}
		log.append(t.Context(), 0, []byte{builds.KindCalls})
		if err := checkMode(t.Context(), config{log: log, snapshots: newFakeLog()}, false); err != nil {
			t.Errorf("got %v, want the replica to start", err)
		}
	})
}
