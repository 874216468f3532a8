package ledger

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"
)

func noted(t *testing.T) (path string, w *Writer) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "ledger")
	w, err := Create(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { w.Close() })
	return path, w
}

func wantRefused(t *testing.T, path, call string) {
	t.Helper()
	if result, ran, err := Refuse(path, call); ran || err != nil {
		t.Errorf("%s: got %q, %t, %v, want that it never runs", call, result, ran, err)
	}
}

// A call is in the ledger, or was refused, whatever comes first, and everybody agrees on it.
func TestRefuse(t *testing.T) {
	t.Parallel()
	path, w := noted(t)
	ids := numbered(1, 5)
	results := []string{"", "short", "8 bytes.", "more than 8 bytes"}
	for i, result := range results {
		if err := w.AppendNoted(ids[i], result, []byte(result)); err != nil {
			t.Fatal(err)
		}
	}
	for range 2 {
		for _, result := range results {
			if got, ran, err := Refuse(path, result); string(got) != result || !ran || err != nil {
				t.Errorf("a call that ran: got %q, %t, %v, want %q", got, ran, err, result)
			}
		}
		wantRefused(t, path, "late")
	}
	if err := w.AppendNoted(ids[4], "late", nil); err != ErrRefused {
		t.Errorf("a refused call: got %v, want ErrRefused", err)
	}
	if err := w.AppendNoted(ids[4], "again", nil); err != nil { // the client sends it again
		t.Error(err)
	}
	wantRefused(t, path, "late")
	if got, err := collect(ReadFile(path)); err != nil || !slices.Equal(got, ids) {
		t.Errorf("got %x, %v, want %x", got, err, ids)
	}
}

// A servant that is killed while it writes leaves some notes without their call.
func TestNotesAreCutOff(t *testing.T) {
	t.Parallel()
	path, w := noted(t)
	ids := numbered(1, 2)
	if err := w.AppendNoted(ids[0], "first", []byte("the result")); err != nil {
		t.Fatal(err)
	}
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for size := len(whole) - 1; size > len(header); size-- {
		if err := os.WriteFile(path, whole[:size], 0o600); err != nil {
			t.Fatal(err)
		}
		w, err := Create(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := w.AppendNoted(ids[1], "second", nil); err != nil {
			t.Fatal(err)
		}
		w.Close()
		wantRefused(t, path, "first")
		if _, ran, err := Refuse(path, "second"); !ran || err != nil {
			t.Errorf("cut at %d: got %t, %v for the next call", size, ran, err)
		}
		if got, err := collect(ReadFile(path)); err != nil || !slices.Equal(got, ids[1:]) {
			t.Errorf("cut at %d: got %x, %v, want %x", size, got, err, ids[1:])
		}
	}
}

// A servant and somebody who refuses its calls at the same time agree on which of them ran.
func TestRefuseWhileCallsRun(t *testing.T) {
	t.Parallel()
	path, w := noted(t)
	var ran []ID
	for i, id := range numbered(1, 500) {
		name := string(id[:])
		var found bool
		var asked sync.WaitGroup
		asked.Go(func() {
			result, ran, err := Refuse(path, name)
			if err != nil || ran && string(result) != name {
				t.Errorf("call %d: got %x, %v", i, result, err)
			}
			found = ran
		})
		if i%2 == 0 {
			time.Sleep(rand.N(50 * time.Microsecond)) // or else the servant is always the first
		}
		err := w.AppendNoted(id, name, id[:])
		asked.Wait()
		if err == nil {
			ran = append(ran, id)
		}
		if found != (err == nil) || err != nil && err != ErrRefused {
			t.Fatalf("call %d: found: %t, but the servant has %v", i, found, err)
		}
	}
	if got, err := collect(ReadFile(path)); err != nil || !slices.Equal(got, ran) {
		t.Errorf("the ledger has %d calls, %v, want %d", len(got), err, len(ran))
	}
	t.Logf("%d calls ran", len(ran))
}

func TestRefuseWithoutALedger(t *testing.T) {
	t.Parallel()
	if _, _, err := Refuse(filepath.Join(t.TempDir(), "missing"), "call"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v", err)
	}
}
