package storage

import "testing"

func TestMeter(t *testing.T) {
	t.Parallel()
	var m Meter
	if got := m.Trailing(trailingBytes, 100); got != 100 || m.Since(0) != 0 {
		t.Errorf("empty log: got %d trailing entries, %d bytes, want 100 and 0", got, m.Since(0))
	}
	const size = markBytes / 2
	for i := range 200 {
		m.Add(uint64(i+1), size)
	}
	near := func(what string, got, want, tolerance int64) {
		t.Helper()
		if got < want-tolerance || got > want+tolerance {
			t.Errorf("%s: got %d, want %d ± %d", what, got, want, tolerance)
		}
	}
	near("bytes after entry 100", m.Since(100), 100*size, markBytes)
	near("trailing entries", int64(m.Trailing(trailingBytes, 1000)), trailingBytes/size, 2)
	if got := m.Trailing(trailingBytes, 5); got != 5 {
		t.Errorf("trailing entries: got %d, want the 5 that are allowed", got)
	}
	m.Forget(0, 150)
	near("bytes after entry 160, without the first 150", m.Since(160), 40*size, markBytes)
	m.Add(180, size) // a new leader replaces what follows
	near("bytes after entry 160, with 180 as the last one", m.Since(160), 41*size, markBytes)
	if got := m.Trailing(trailingBytes, 1000); got != 1000 {
		t.Errorf("trailing entries of a short log: got %d, want the 1000 that are allowed", got)
	}
}
