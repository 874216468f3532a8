package replica

import (
	"bytes"
	"encoding/gob"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestTwoEqualSnapshotsDoNotProveStability(t *testing.T) {
	t.Parallel()
	taken := 0
	for name, snapshot := range map[string]func() ([]byte, error){
		"gob": func() ([]byte, error) {
			var b bytes.Buffer
			err := gob.NewEncoder(&b).Encode(map[string]int{"eur": 1, "usd": 2})
			return b.Bytes(), err
		},
		"an order that rarely changes": func() ([]byte, error) {
			taken++
			return fmt.Append(nil, taken%50 == 0), nil
		},
		"a timestamp": func() ([]byte, error) { return fmt.Append(nil, time.Now().Unix()), nil },
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &state{object: scripted{snapshot: snapshot}}
			if s.isStable(thoroughSampling) {
				t.Errorf("%s counts as stable", name)
			}
		})
	}
}

func TestLargeStateIsSampledLess(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		taken := 0
		s := &state{object: scripted{snapshot: func() ([]byte, error) {
			taken++
			time.Sleep(time.Second)
			return []byte("{}"), nil
		}}}
		if isStable := s.isStable(briefSampling); !isStable || taken != 2 {
			t.Errorf("got %t after %d snapshots, want it stable after 2", isStable, taken)
		}
	})
}
