package replica

import (
	"bytes"
	"compress/flate"
	"encoding/gob"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

// kiosk has methods that are declared read-only, some of them wrongly.
type kiosk struct {
	Tickets int
	Stock   map[string]int
	Notes   map[string]string
	Extra   any
	Queue   []string
	cache   map[string]int `json:"-"`
}

func newKiosk() *kiosk {
	return &kiosk{Stock: map[string]int{"tea": 1, "coffee": 200}, cache: map[string]int{}}
}

func (k *kiosk) Sell() int { k.Tickets++; return k.Tickets }

func (k *kiosk) Look(how string) int {
	switch how {
	case "count":
		k.Tickets++
	case "rotate":
		k.Queue = append(k.Queue[1:], k.Queue[0])
	case "spoil":
		k.Extra = make(chan int)
	case "panic":
		k.Tickets++
		panic("no tickets")
	case "lazily":
		k.cache[how]++
		if k.Notes == nil {
			k.Notes = map[string]string{}
		}
	case "slowly":
		time.Sleep(25 * time.Hour)
	}
	return k.Tickets
}

// encodedKiosk has its own Snapshot and Restore.
type encodedKiosk struct {
	*kiosk
	encode func(*kiosk) ([]byte, error)
	decode func([]byte, any) error
}

func (k *encodedKiosk) Snapshot() ([]byte, error) { return k.encode(k.kiosk) }

func (k *encodedKiosk) Restore(state []byte) error {
	*k.kiosk = kiosk{cache: k.cache}
	return k.decode(state, k.kiosk)
}

func plainKiosk(k *kiosk) ([]byte, error) { return json.Marshal(k) }

func newKiosks(t *testing.T) *primaries {
	f := newPrimaries(t)
	f.options.Contracts = map[string]expose.Contract{"look": expose.ReadOnly}
	return f
}

func TestReadThatChangesTheStateFails(t *testing.T) {
	t.Parallel()
	for _, object := range []any{newKiosk(), &encodedKiosk{newKiosk(), plainKiosk, json.Unmarshal}} {
		synctest.Test(t, func(t *testing.T) {
			f := newKiosks(t)
			a := f.start(object)
			f.mustCall(a, "sell")
			for _, how := range []string{"count", "spoil", "count"} {
				if got, err := a.call(t.Context(), "look", how); err == nil || !strings.Contains(err.Error(), "look() is declared ReadOnly") {
					t.Errorf("%T, %s: got %v, %v, want a refusal", object, how, got, err)
				}
			}
			func() {
				defer func() { _ = recover() }()
				a.call(t.Context(), "look", "panic")
			}()
			if got := f.mustCall(a, "sell"); got != int64(2) {
				t.Errorf("%T: got the ticket %v, want 2", object, got)
			}
		})
	}
}

func TestReadThatReordersTheStateFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := newKiosks(t).start(&kiosk{Queue: []string{"ann", "bob"}})
		if got, err := a.call(t.Context(), "look", "rotate"); err == nil || !strings.Contains(err.Error(), "look() is declared ReadOnly") {
			t.Errorf("got %v, %v, want a refusal", got, err)
		}
	})
}

func TestCorrectReadsSucceed(t *testing.T) {
	t.Parallel()
	stamped := func(layout string) func(*kiosk) ([]byte, error) {
		return func(k *kiosk) ([]byte, error) {
			return json.Marshal(struct {
				*kiosk
				At string
			}{k, time.Now().Format(layout)})
		}
	}
	asGob := func(k *kiosk) ([]byte, error) {
		var b bytes.Buffer
		err := gob.NewEncoder(&b).Encode(k)
		return b.Bytes(), err
	}
	compressed := func(k *kiosk) ([]byte, error) {
		var b bytes.Buffer
		w, _ := flate.NewWriter(&b, flate.BestSpeed)
		err := gob.NewEncoder(w).Encode(k)
		w.Close()
		return b.Bytes(), err
	}
	fromGob := func(state []byte, k any) error { return gob.NewDecoder(bytes.NewReader(state)).Decode(k) }
	fromCompressed := func(state []byte, k any) error {
		return gob.NewDecoder(flate.NewReader(bytes.NewReader(state))).Decode(k)
	}
	for name, object := range map[string]any{
		"default JSON":   newKiosk(),
		"own JSON":       &encodedKiosk{newKiosk(), plainKiosk, json.Unmarshal},
		"with the time":  &encodedKiosk{newKiosk(), stamped(time.RFC3339Nano), json.Unmarshal},
		"with the date":  &encodedKiosk{newKiosk(), stamped(time.DateOnly), json.Unmarshal},
		"gob":            &encodedKiosk{newKiosk(), asGob, fromGob},
		"compressed gob": &encodedKiosk{newKiosk(), compressed, fromCompressed},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newKiosks(t)
			a := f.start(object)
			look := func(how string) {
				if got, err := a.call(t.Context(), "look", how); got != 1 {
					t.Errorf("%s, %s: got %v, %v, want 1", name, how, got, err)
				}
			}
			f.mustCall(a, "sell")
			var reads sync.WaitGroup
			for range 20 {
				reads.Go(func() { look("lazily") })
			}
			reads.Wait()
			look("slowly")
		})
	}
}

func TestChecksOfReadsTakeABoundedShare(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		snapshots := 0
		slow := func(k *kiosk) ([]byte, error) {
			snapshots++
			time.Sleep(time.Millisecond)
			return plainKiosk(k)
		}
		f, object := newKiosks(t), &encodedKiosk{newKiosk(), slow, json.Unmarshal}
		a := f.start(object)
		read := func(change int) error {
			_, err := a.read(t.Context(), "look", func() (any, error) {
				time.Sleep(time.Millisecond)
				object.Tickets += change
				return nil, nil
			})
			return err
		}
		const reads = 1000
		for range reads {
			read(0)
		}
		if snapshots > reads/10 {
			t.Errorf("%d reads took %d snapshots, want at most a tenth", reads, snapshots)
		}
		var failures strings.Builder
		for range 100 {
			fmt.Fprint(&failures, read(1) != nil, " ")
		}
		if got := failures.String(); !strings.Contains(got, "true") || strings.Contains(got, "true false") {
			t.Errorf("got the failures %s, want all reads to fail from the first checked one on", got)
		}
	})
}
