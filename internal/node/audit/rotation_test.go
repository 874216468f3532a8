package audit

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// rotations are the ways in which logrotate turns path into path.1, by the name of the directive.
var rotations = map[string]func(path string) error{
	"nocreate": func(path string) error { return os.Rename(path, path+".1") },
	"create": func(path string) error {
		return errors.Join(os.Rename(path, path+".1"), os.WriteFile(path, nil, 0o600))
	},
	"copytruncate": func(path string) error {
		text, err := os.ReadFile(path)
		return errors.Join(err, os.WriteFile(path+".1", text, 0o600), os.Truncate(path, 0))
	},
}

// forEachRotation runs a test in simulated time, on an open log that was just rotated.  The old file
// has two lines, and ends at revision 7.
func forEachRotation(t *testing.T, test func(t *testing.T, l *Log, path string)) {
	for name, rotate := range rotations {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				path := filepath.Join(t.TempDir(), "audit")
				l := open(t, path)
				l.Add(Record{Event: "removed", Name: "x", Revision: 7})
				synctest.Wait()
				if err := rotate(path); err != nil {
					t.Error(err)
				}
				test(t, l, path)
			})
		})
	}
}

// checkRestart opens the log at path, which must continue the old file.
func checkRestart(t *testing.T, old, path string) {
	t.Helper()
	l := open(t, path)
	closeLog(t, l)
	if l.Revision() != 7 {
		t.Errorf("the log resumes at revision %d, want 7", l.Revision())
	}
	if s, err := Verify(old, path); err != nil || s.Lines != 4 {
		t.Errorf("got %+v, %v, want one chain of 4 lines", s, err)
	}
}

func TestRotation(t *testing.T) {
	forEachRotation(t, func(t *testing.T, l *Log, path string) {
		time.Sleep(3 * flushEvery)
		l.Add(Record{Event: "removed", Name: "y"})
		closeLog(t, l)
		if text := string(read(t, path)); !strings.Contains(text, `"name":"y"`) {
			t.Errorf("the new file lacks the new record:\n%s", text)
		}
		if s, err := Verify(path+".1", path); err != nil || s.First != 1 {
			t.Errorf("both: got %+v, %v", s, err)
		}
		if s, err := Verify(path); err != nil || s.First != 3 {
			t.Errorf("the new one alone: got %+v, %v", s, err)
		}
		if _, err := Verify(path, path+".1"); err == nil {
			t.Error("the wrong order is not found")
		}
	})
}

// With "compress", logrotate reads and deletes the moved file at once.
func TestNoRecordGoesToRotatedFile(t *testing.T) {
	forEachRotation(t, func(t *testing.T, l *Log, path string) {
		defer closeLog(t, l)
		l.Add(Record{Event: "removed", Name: "y"})
		time.Sleep(flushEvery / 2)
		if s, err := Verify(path); err != nil || s.First != 3 {
			t.Errorf("the new file: got %+v, %v, want line 3", s, err)
		}
	})
}

func TestLogrotateCreatesNewFileBeforeBusyNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "audit")
		l := open(t, path)
		defer closeLog(t, l)
		synctest.Wait()
		if err := os.Rename(path, path+".1"); err != nil {
			t.Fatal(err)
		}
		l.Add(Record{Event: "removed", Name: "y"})
		time.Sleep(time.Millisecond)
		if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("got %v, want no new file yet", err)
		}
	})
}

// A postrotate script may restart the node at once.
func TestRestartAfterRotation(t *testing.T) {
	forEachRotation(t, func(t *testing.T, l *Log, path string) {
		closeLog(t, l)
		checkRestart(t, path+".1", path)
	})
}

func TestCrashOfIdleNodeAfterRotation(t *testing.T) {
	forEachRotation(t, func(t *testing.T, l *Log, path string) {
		defer closeLog(t, l)
		synctest.Sleep(3 * flushEvery)
		if err := os.WriteFile(path+".crashed", read(t, path), 0o600); err != nil {
			t.Fatal(err)
		}
		checkRestart(t, path+".1", path+".crashed")
	})
}

func TestRotationWhileStopped(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit")
	closeLog(t, open(t, path))
	if err := os.Rename(path, path+".1"); err != nil {
		t.Fatal(err)
	}
	closeLog(t, open(t, path))
	if _, err := Verify(path+".1", path); err == nil || !strings.Contains(err.Error(), "rotated while the node was stopped") {
		t.Errorf("got %v, want an error that names the cause", err)
	}
}
