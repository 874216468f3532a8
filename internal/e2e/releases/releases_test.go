package releases

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/cluster/backups"
)

// The directory has a snapshot and a log behind it.  It opens as the release left it, and again
// after today's program has written to it and was killed, too.
func TestDataDirectory(t *testing.T) {
	forEachRelease(t, "names", func(f *fixture) {
		if _, notes, code := f.try("fsck", "data"); code != 0 || notes != "" {
			f.Errorf("fsck: exit code %d: %s", code, notes)
		}
		f.dropExpiredHistory()
		node := f.startNode("data")
		f.compare("names", "state", "directory")
		f.run("ns", "register", "added", "PYRO:today@localhost:1")
		must(f.T, node.End(syscall.SIGKILL))
		f.startNode("data")
		f.run("ns", "lookup", "added")
		f.compare("names", "state", "directory")
		f.compareObjects()
		f.compareAgents()
		f.compareJobs()
		f.compareSchedule()
	})
}

// The directory keeps its log store until the flag says otherwise, and has all its data after a
// migration in either direction.  Each node is killed, so that a write-ahead log has entries.
func TestLogStoreMigration(t *testing.T) {
	forEachRelease(t, "names", func(f *fixture) {
		stored := func() string { // the name that the releases know
			var identity struct{ Log string }
			text, err := os.ReadFile(f.path("data/node.json"))
			must(f.T, errors.Join(err, json.Unmarshal(text, &identity)))
			return identity.Log
		}
		for i, step := range []struct{ flag, want string }{
			{"", stored()}, {"boltdb", "boltdb"}, {"", "boltdb"}, {"wal", "boltdb+journal"}, {"boltdb", "boltdb"},
		} {
			var flags []string
			if step.flag != "" {
				flags = []string{"--log-store", step.flag}
			}
			node := f.startNode("data", flags...)
			if got := stored(); got != step.want {
				f.Errorf("start %d with %q: got log store %q, want %q", i, flags, got, step.want)
			}
			f.compare("names", "state")
			if i > 0 {
				f.run("ns", "lookup", fmt.Sprint("added", i-1))
			}
			f.run("ns", "register", fmt.Sprint("added", i), "PYRO:today@localhost:1")
			must(f.T, node.End(syscall.SIGKILL))
			if _, notes, code := f.try("fsck", "data"); code != 0 || notes != "" {
				f.Errorf("fsck after start %d: exit code %d: %s", i, code, notes)
			}
		}
	})
}

func TestRecover(t *testing.T) {
	forEachRelease(t, "names", func(f *fixture) {
		f.run("recover", "data")
		f.startNode("data")
		f.compare("names", "state")
	})
}

func TestBackup(t *testing.T) {
	forEachRelease(t, "files", func(f *fixture) {
		f.run("restore", "pyro.backup", "--data-dir", "restored")
		f.startNode("restored")
		f.compare("names", "state")
		f.restored = true
		f.compareObjects()
		f.compareAgents()
		f.compareJobs()
		f.compareSchedule()
	})
}

// A backup without events has the names and the state of every object.  Its topics are empty, but have their groups.
// The schedule tells the backups of its cluster from those of others by their beginning.
func TestClusterOfBackup(t *testing.T) {
	forEachRelease(t, "files", func(f *fixture) {
		for _, name := range []string{"pyro.backup", "no-events.backup"} {
			if _, err := os.Stat(f.path(name)); err != nil && name != "pyro.backup" {
				continue // the release had no such backups
			}
			backup, err := backups.Read(f.path(name))
			must(f.T, err)
			dir := f.TempDir()
			must(f.T, os.Rename(f.path(name), filepath.Join(dir, "pyro-20260101T000000Z.backup")))
			sets, err := backups.List(dir)
			if want := backup.View.ClusterID(); err != nil || want == "" || len(sets) != 1 || sets[0].Cluster != want {
				f.Errorf("%s: got %+v, %v, want cluster %q", name, sets, err, want)
			}
		}
	})
}

func TestBackupWithoutEvents(t *testing.T) {
	forEachRelease(t, "no-events", func(f *fixture) {
		f.compare("no-events")
		f.run("restore", "no-events.backup", "--data-dir", "restored")
		f.startNode("restored")
		f.compare("names")
		f.restored = true
		f.compareObjects()

		var topic struct {
			Events        int
			Subscriptions []struct{ Name string }
		}
		must(f.T, json.Unmarshal(f.run("events", "info", "mails", "-o", "json"), &topic))
		hasGroup := len(topic.Subscriptions) == 1 && topic.Subscriptions[0].Name == "senders"
		if topic.Events != 0 || !hasGroup {
			f.Errorf("the topic mails: got %+v, want no events, and the group senders", topic)
		}
	})
}

// Contexts, the audit log and the backup are read, the export is imported, and a node goes on with
// the audit log.
func TestFiles(t *testing.T) {
	forEachRelease(t, "files", func(f *fixture) {
		f.compare("files")
		f.run("context", "add", "today", "--ns", "localhost:1")
		f.run("context", "remove", "today")
		f.compare("files")

		before, err := os.ReadFile(f.path("audit.jsonl"))
		must(f.T, err)
		node := f.startNode("empty", "--expect", "1", "--audit-log", "audit.jsonl")
		f.run("ns", "import", "export.jsonl")
		f.compare("names")
		must(f.T, node.End(syscall.SIGTERM))
		f.run("audit", "audit.jsonl")
		if after, err := os.ReadFile(f.path("audit.jsonl")); len(after) <= len(before) || !bytes.HasPrefix(after, before) {
			f.Errorf("the audit log had %d bytes, and has %d, %v; want the old lines and more", len(before), len(after), err)
		}
	})
}

// The files get the version mark of a later format.  The program refuses them as newer, and leaves
// them alone.
func TestNewerFiles(t *testing.T) {
	forEachRelease(t, "files", func(f *fixture) {
		f.startNode("empty", "--expect", "1")
		for _, tt := range []struct {
			file, added string
			commands    [][]string
		}{
			{"export.jsonl", `{"version":2,"name":["a"],"more":1}`, [][]string{{"ns", "import", "export.jsonl"}}},
			{"audit.jsonl", `{"version":2}`, [][]string{{"audit", "audit.jsonl"}, nodeArgs("other", "--expect", "1", "--audit-log", "audit.jsonl")}},
			{"data/topics/version", "2", [][]string{{"fsck", "data"}, nodeArgs("data")}},
			{"config/pyro-cluster/contexts.yaml", "version: 2\nmore: 1", [][]string{{"context", "list"}, {"context", "use", "test"}}},
		} {
			text, _ := os.ReadFile(f.path(tt.file))
			text = append(text, tt.added+"\n"...)
			must(f.T, os.WriteFile(f.path(tt.file), text, 0o600))
			for _, args := range tt.commands {
				const exitRefused, want = 5, "written by a newer version"
				if _, stderr, code := f.try(args...); code != exitRefused || !strings.Contains(stderr, want) || strings.Contains(stderr, "damaged") {
					f.Errorf("%q: got exit code %d, %q, want %d, %q", args, code, stderr, exitRefused, want)
				}
			}
			if now, err := os.ReadFile(f.path(tt.file)); !bytes.Equal(now, text) {
				f.Errorf("%s was changed: %v", tt.file, err)
			}
		}
		must(f.T, os.Remove(f.path("config/pyro-cluster/contexts.yaml")))
		if names := f.run("ns", "list", "--prefix", "log.", "-o", "json"); strings.TrimSpace(string(names)) != "[]" {
			f.Errorf("a part of the refused export was imported: %s", names)
		}
	})
}
