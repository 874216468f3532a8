package storage

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
)

// memory is a store whose entries and values a test can damage.
type memory struct{ *raft.InmemStore }

func (memory) Close() error { return nil }

func TestEntries(t *testing.T) {
	t.Parallel()
	m := memory{raft.NewInmemStore()}
	s := sealedStore{Backend: m}
	want := raft.Log{Index: 3, Term: 2, Type: raft.LogConfiguration, Data: []byte("data")}
	if err := s.StoreLog(&want); err != nil {
		t.Fatal(err)
	}
	if len(want.Extensions) != 0 {
		t.Errorf("the caller's entry was changed: %+v", want)
	}
	var got raft.Log
	if err := s.GetLog(3, &got); err != nil || got.Term != 2 || got.Type != want.Type || !bytes.Equal(got.Data, want.Data) || got.Extensions != nil {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
	for name, damage := range map[string]func(*raft.Log){
		"term":     func(l *raft.Log) { l.Term ^= 1 },
		"type":     func(l *raft.Log) { l.Type = raft.LogCommand },
		"data":     func(l *raft.Log) { l.Data = []byte("date") },
		"checksum": func(l *raft.Log) { l.Extensions = slices.Clone(l.Extensions); l.Extensions[0] ^= 1 },
	} {
		var l raft.Log
		if err := m.GetLog(3, &l); err != nil {
			t.Fatal(err)
		}
		damage(&l)
		other := memory{raft.NewInmemStore()}
		if err := other.StoreLog(&l); err != nil {
			t.Fatal(err)
		}
		if err := (sealedStore{Backend: other}).GetLog(3, &got); !errors.Is(err, errChecksum) {
			t.Errorf("another %s: got %+v, %v, want %v", name, got, err, errChecksum)
		}
	}
}

// undecodable is a store whose entries cannot be decoded, since a bit of their length is flipped.
type undecodable struct{ memory }

func (undecodable) GetLog(uint64, *raft.Log) error { return io.EOF }

func TestUndecodableEntry(t *testing.T) {
	t.Parallel()
	m := memory{raft.NewInmemStore()}
	var l raft.Log
	if err := (sealedStore{Backend: undecodable{m}}).GetLog(1, &l); !errors.Is(err, errChecksum) {
		t.Errorf("got %v, want %v", err, errChecksum)
	}
	if err := (sealedStore{Backend: m}).GetLog(1, &l); err != raft.ErrLogNotFound {
		t.Errorf("no entry: got %v, want %v", err, raft.ErrLogNotFound)
	}
}

func TestValues(t *testing.T) {
	t.Parallel()
	m := memory{raft.NewInmemStore()}
	s := sealedStore{Backend: m}
	for key, value := range map[string]string{"number": "12345678", "address": "127.0.0.1:1", "empty": ""} {
		if err := s.Set([]byte(key), []byte(value)); err != nil {
			t.Fatal(err)
		}
		if got, err := s.Get([]byte(key)); err != nil || string(got) != value {
			t.Errorf("%s: got %q, %v, want %q", key, got, err, value)
		}
		b, err := m.Get([]byte(key))
		if err != nil {
			t.Fatal(err)
		}
		for i := range b {
			bad := slices.Clone(b)
			bad[i] ^= 1
			if err := m.Set([]byte(key), bad); err != nil {
				t.Fatal(err)
			}
			if got, err := s.Get([]byte(key)); !errors.Is(err, errChecksum) {
				t.Errorf("%s, byte %d damaged: got %q, %v, want %v", key, i, got, err, errChecksum)
			}
		}
	}
	if err := s.SetUint64([]byte("n"), 7); err != nil {
		t.Fatal(err)
	}
	if n, err := s.GetUint64([]byte("n")); err != nil || n != 7 {
		t.Errorf("got %d, %v, want 7", n, err)
	}
}

// TestWithoutSeal reads what an earlier version wrote.
func TestWithoutSeal(t *testing.T) {
	t.Parallel()
	m := memory{raft.NewInmemStore()}
	s := sealedStore{Backend: m}
	for _, value := range []string{"\x00\x00\x00\x00\x00\x00\x00\x07", "127.0.0.1:1"} {
		if err := m.Set([]byte("k"), []byte(value)); err != nil {
			t.Fatal(err)
		}
		if got, err := s.Get([]byte("k")); err != nil || string(got) != value {
			t.Errorf("got %q, %v, want %q", got, err, value)
		}
	}
	if err := m.StoreLog(&raft.Log{Index: 1, Term: 1}); err != nil {
		t.Fatal(err)
	}
	if err := s.GetLog(1, &raft.Log{}); err != nil {
		t.Error(err)
	}
}

func TestCommandWithoutSeal(t *testing.T) {
	t.Parallel()
	m := memory{raft.NewInmemStore()}
	if err := m.StoreLog(&raft.Log{Index: 1, Type: raft.LogCommand}); err != nil {
		t.Fatal(err)
	}
	for verdict, want := range map[error]error{nil: nil, io.EOF: errChecksum} {
		s := sealedStore{Backend: m, Check: func([]byte) error { return verdict }}
		if err := s.GetLog(1, new(raft.Log)); err != want {
			t.Errorf("when the check says %v: got %v, want %v", verdict, err, want)
		}
	}
}
