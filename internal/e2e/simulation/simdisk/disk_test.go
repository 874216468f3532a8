package simdisk

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// TestCrashes runs scripts with many seeds, and compares the set of contents that the file a has then.
func TestCrashes(t *testing.T) {
	const durable = "write a old; sync a; sync .; "
	for script, want := range map[string][]string{
		"write a new; kill":                                    {"new"},
		"write a new; sync a; cut":                             {"missing", "new"},
		"write a new; sync a; kill; cut":                       {"missing", "new"},
		"write a new; sync .; cut":                             {"", "\x00\x00\x00", "new"},
		durable + "cut":                                        {"old"},
		durable + "write a new; kill; cut":                     {"new", "old"},
		durable + "write a new; kill; sync a; cut":             {"new"},
		durable + "remove a; kill; cut":                        {"missing", "old"},
		durable + "write b new; sync b; rename b; cut":         {"new", "old"},
		durable + "write b new; sync b; rename b; sync .; cut": {"new"},
	} {
		seen := map[string]bool{}
		synctest.Test(t, func(t *testing.T) {
			for seed := range uint64(30) {
				seen[runScript(t, New(t, seed, time.Millisecond), script)] = true
			}
		})
		if got := slices.Sorted(maps.Keys(seen)); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", script, got, want)
		}
	}
}

func runScript(t *testing.T, d *Disk, script string) string {
	m := d.Mount(filepath.Join(t.TempDir(), "disk"))
	defer d.Unmount(func() {})
	path := func(name string) string { return filepath.Join(m.dir, name) }
	for step := range strings.SplitSeq(script, ";") {
		var f *os.File
		var err error
		switch words := strings.Fields(step); words[0] {
		case "write":
			if f, err = os.OpenFile(path(words[1]), os.O_CREATE|os.O_WRONLY, 0o600); err == nil {
				_, err = m.WriteAt(f, []byte(words[2]), 0)
			}
		case "sync":
			if f, err = os.Open(path(words[1])); err == nil {
				err = m.Sync(f)
			}
		case "remove":
			err = os.Remove(path(words[1]))
		case "rename":
			err = os.Rename(path(words[1]), path("a"))
		default:
			if d.Unmount(func() {}); words[0] == "cut" {
				d.CutPower()
			}
			m = d.Mount(m.dir + "+")
		}
		if f.Close(); err != nil {
			t.Fatalf("%s: %v", step, err)
		}
	}
	b, err := os.ReadFile(path("a"))
	if err != nil {
		return "missing"
	}
	return string(b)
}

func TestFaults(t *testing.T) {
	for _, test := range []struct {
		fault Fault
		waits bool
		err   error
	}{
		{Fault{Hang: true}, true, nil},
		{Fault{Hang: true, Prefix: "other"}, false, nil},
		{Fault{Delay: time.Minute}, true, nil},
		{Fault{Low: true}, false, nil},
		{Fault{Full: true}, false, syscall.ENOSPC},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := New(t, 1, time.Millisecond)
			m := d.Mount(filepath.Join(t.TempDir(), "disk"))
			time.AfterFunc(time.Minute, d.Inject(test.fault))
			start := time.Now()
			err := m.Commit(filepath.Join(m.dir, "a"))
			if waited := time.Since(start) > time.Second; waited != test.waits || !errors.Is(err, test.err) {
				t.Errorf("%+v: waited %t, %v, want %t, %v", test.fault, waited, err, test.waits, test.err)
			}
			d.Unmount(func() {})
			if err := m.Commit(filepath.Join(m.dir, "a")); err == nil {
				t.Error("a process that has ended can still write")
			}
		})
	}
}
