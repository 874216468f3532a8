package replica

import (
	"bytes"
	"compress/flate"
	"context"
	"encoding/gob"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// mergingBank has the usual mistake: its Restore keeps the accounts that it had.
type mergingBank struct{ bank }

func (b *mergingBank) Close(account string)       { delete(b.Accounts, account) }
func (b *mergingBank) Restore(state []byte) error { return json.Unmarshal(state, &b.bank) }

// startMerging starts a replica of a mergingBank that begins with these accounts.  Its site is nil
// if it does not join.
func (w *testbed) startMerging(accounts map[string]int, run func(*state) engine) (*site, error) {
	w.t.Helper()
	b, options := &mergingBank{bank{Accounts: accounts}}, w.options
	options.Names = map[string]string{"Close": "close"}
	servant, err := describe(b, nil, options)
	if err != nil {
		w.t.Fatal(err)
	}
	e := run(newState(b, mutatingMethods(servant), w.config(nil).logger))
	ctx, cancel := context.WithCancel(w.t.Context())
	wait := e.start(ctx)
	stop := func() error { cancel(); return wait() }
	w.t.Cleanup(func() { stop() })
	if err := e.join(ctx); err != nil {
		return nil, errors.Join(err, stop())
	}
	return &site{e, &b.bank, front(servant, e), stop}, nil
}

func wantNotReproduced(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, errNotReproduced) || !strings.Contains(err.Error(), "reset the object first") {
		t.Errorf("got %v, want %v with its remedy", err, errNotReproduced)
	}
}

func TestDivergedReplicaDoesNotJoin(t *testing.T) {
	t.Parallel()
	for _, isPrimary := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w := newTestbed(t)
			run := func(s *state) engine {
				if !isPrimary {
					return newMember(s, w.config(w.log))
				}
				p := newPrimary(s, w.config(w.log))
				p.isChosen = func(context.Context) (bool, error) { return true, nil }
				return p
			}
			first, err := w.startMerging(map[string]int{"joe": 1, "ann": 2}, run)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := first.call(t.Context(), "close", "joe"); err != nil {
				t.Fatal(err)
			}
			_, err = w.startMerging(map[string]int{"joe": 1, "ann": 2}, run)
			wantNotReproduced(t, err)
		})
	}
}

// The mistake shows only when a former primary, which has an old state, takes over again.
func TestDivergedPrimaryStopsAtFailback(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, chosen := newTestbed(t), 0
		var sites [2]*site
		for i := range sites {
			var err error
			sites[i], err = w.startMerging(nil, func(s *state) engine {
				p := newPrimary(s, w.config(w.log))
				p.isChosen = func(context.Context) (bool, error) { return chosen == i, nil }
				return p
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		sites[0].deposit(t, "joe", 10)
		chosen = 1
		if _, err := sites[1].call(t.Context(), "close", "joe"); err != nil {
			t.Fatal(err)
		}
		chosen = 0
		if got, err := sites[0].call(t.Context(), "balance", "joe"); err != errStopping {
			t.Errorf("got %v, %v, want that the caller fails over", got, err)
		}
		synctest.Wait()
		wantNotReproduced(t, sites[0].stop())
	})
}

// scripted is an object whose methods the test supplies.
type scripted struct {
	snapshot func() ([]byte, error)
	restore  func([]byte) error
}

func (s scripted) Snapshot() ([]byte, error)  { return s.snapshot() }
func (s scripted) Restore(state []byte) error { return s.restore(state) }

// inJSON makes an object of a pointer.
func inJSON[T any](v *T) Object {
	return scripted{
		func() ([]byte, error) { return json.Marshal(v) },
		func(state []byte) error {
			*v = *new(T)
			return json.Unmarshal(state, v)
		},
	}
}

// transfer restores a snapshot of one object in another, and returns what that has logged.
func transfer(t *testing.T, from, to Object, writer, reader buildID) (log string, err error) {
	t.Helper()
	var logged strings.Builder
	logger := slog.New(slog.NewTextHandler(&logged, nil))
	source, target := newState(from, nil, logger), newState(to, nil, logger)
	source.build, target.build = writer, reader
	_, all, err := source.snapshot()
	if err != nil {
		t.Fatal(err)
	}
	err = target.restore(all)
	return logged.String(), err
}

func TestOtherBuildOnlyWarns(t *testing.T) {
	t.Parallel()
	type version1 struct{ Balance int }
	type version2 struct{ Balance, Limit int }
	synctest.Test(t, func(t *testing.T) {
		for _, builds := range [][2]buildID{{1, 2}, {0, 2}, {1, 0}, {0, 0}} {
			old, upgraded, rolledBack := &version1{7}, new(version2), new(version1)
			forth, err1 := transfer(t, inJSON(old), inJSON(upgraded), builds[0], builds[1])
			back, err2 := transfer(t, inJSON(upgraded), inJSON(rolledBack), builds[1], builds[0])
			if err := errors.Join(err1, err2); err != nil || rolledBack.Balance != 7 {
				t.Errorf("builds %v: got %v, %v, want a balance of 7", builds, rolledBack, err)
			}
			for _, log := range []string{forth, back} {
				if !strings.Contains(log, "WARN") || !strings.Contains(log, "another or an unknown build") {
					t.Errorf("builds %v: logged %q, want a warning", builds, log)
				}
			}
		}
		_, err := transfer(t, inJSON(&version2{7, 1}), inJSON(new(version1)), 1, 1)
		wantNotReproduced(t, err)
		if log, err := transfer(t, inJSON(&version1{7}), inJSON(new(version1)), 1, 2); log != "" || err != nil {
			t.Errorf("an unchanged layout: logged %q, %v", log, err)
		}
	})
}

func TestUnstableSnapshotsAreAccepted(t *testing.T) {
	t.Parallel()
	prices := map[string]int{"tea": 1999, "coffee": 2499}
	inMapOrder := func() (b []byte) {
		for item, price := range prices {
			b = fmt.Appendln(b, item, price)
		}
		return b
	}
	inGob := func(v any) []byte {
		var b bytes.Buffer
		if err := gob.NewEncoder(&b).Encode(v); err != nil {
			t.Error(err)
		}
		return b.Bytes()
	}
	compressor, _ := flate.NewWriter(io.Discard, flate.BestSpeed)
	compressed := func() []byte {
		var b bytes.Buffer
		compressor.Reset(&b)
		compressor.Write(append(inMapOrder(), bytes.Repeat([]byte("tea 1999\ncoffee "), 20)...))
		compressor.Close()
		return b.Bytes()
	}
	// Each function returns the snapshot of the writer, or that of the reader.
	for name, snapshot := range map[string]func(isWriter bool) []byte{
		"map order":            func(bool) []byte { return inMapOrder() },
		"compressed map order": func(bool) []byte { return compressed() },
		"gob with a map":       func(bool) []byte { return inGob(prices) },
		"gob with other numbers for its types": func(isWriter bool) []byte {
			if isWriter {
				type shop struct{ Price int }
				return inGob(shop{1})
			}
			type shop struct{ Price int }
			return inGob(shop{1})
		},
		"an order that is fixed for each table": func(isWriter bool) []byte {
			items := []string{"tea", "coffee"}
			if isWriter {
				slices.Reverse(items)
			}
			return fmt.Append(nil, items)
		},
		"a timestamp": func(isWriter bool) []byte {
			if isWriter {
				return fmt.Append(nil, time.Now().Unix()-1)
			}
			return fmt.Append(nil, time.Now().Unix())
		},
	} {
		object := func(isWriter bool) Object {
			return scripted{func() ([]byte, error) { return snapshot(isWriter), nil }, func([]byte) error { return nil }}
		}
		synctest.Test(t, func(t *testing.T) {
			for range 100 {
				if _, err := transfer(t, object(true), object(false), 1, 1); err != nil {
					t.Fatalf("%s: %v", name, err)
				}
			}
		})
	}
}

func TestBuildDependsOnInitialObject(t *testing.T) {
	t.Parallel()
	a, again, b := identifyBuild([]byte("a")), identifyBuild([]byte("a")), identifyBuild([]byte("b"))
	if a == 0 || a != again || a == b {
		t.Errorf("got %x, %x and %x, want that only the first two are equal", a, again, b)
	}
}

func TestUnstableSnapshotInReusedBuffer(t *testing.T) {
	t.Parallel()
	buffer := []byte{0}
	object := scripted{snapshot: func() ([]byte, error) {
		buffer[0]++
		return buffer, nil
	}}
	if newState(object, nil, nil).isStable(0) {
		t.Error("snapshots that differ count as stable")
	}
}
