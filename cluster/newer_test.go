package cluster

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"hash/crc64"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/klauspost/compress/zstd"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/storage"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newerIdentity changes node.json as a newer version would: with the right checksum.
func newerIdentity(old, changed string) func(*testing.T, Options) {
	return func(t *testing.T, o Options) {
		overwrite(t, filepath.Join(o.DataDir, storage.IdentityFile), func(b []byte) []byte {
			var id storage.Identity
			err := json.Unmarshal(b, &id)
			id.Checksum = ""
			b, err2 := json.Marshal(id)
			must(t, errors.Join(err, err2))
			b = bytes.Replace(b, []byte(old), []byte(changed), 1)
			return bytes.Replace(b, []byte(`"checksum":""`), fmt.Appendf(nil, `"checksum": "%08x"`, crc32.Checksum(b, castagnoli)), 1)
		})
	}
}

// newerSnapshot changes the state in the snapshot, and gives the file store the right checksum.
func newerSnapshot(change func(*testing.T, []byte) []byte) func(*testing.T, Options) {
	return func(t *testing.T, o Options) {
		dir := filepath.Join(o.DataDir, storage.SnapshotDir)
		meta, _, err := storage.CheckSnapshots(dir)
		must(t, err)
		overwrite(t, meta.File(dir), func(b []byte) []byte {
			b = change(t, b)
			meta.Size, meta.CRC = int64(len(b)), binary.BigEndian.AppendUint64(nil, crc64.Checksum(b, crc64.MakeTable(crc64.ECMA)))
			return b
		})
		text, err := json.Marshal(meta)
		must(t, errors.Join(err, os.WriteFile(filepath.Join(dir, meta.ID, "meta.json"), text, 0o600)))
	}
}

// newerEntry appends an entry to the log.
func newerEntry(command fsm.Command, change func(body []byte)) func(*testing.T, Options) {
	return func(t *testing.T, o Options) {
		entry, err := fsm.EncodeEntry([]fsm.Command{command})
		must(t, err)
		body := entry[:len(entry)-4]
		change(body)
		must(t, o.check())
		d, err := openDisk(&o)
		must(t, err)
		defer d.Close()
		var last raft.Log
		must(t, d.Log.GetLog(d.Last, &last))
		must(t, d.Log.StoreLog(&raft.Log{
			Index: last.Index + 1, Term: last.Term, Data: binary.BigEndian.AppendUint32(body, crc32.Checksum(body, castagnoli)),
		}))
	}
}

// Nothing in a data directory that a newer version wrote is called damaged: the advice for that is to
// give the directory up.
func TestNewerDirectory(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*testing.T, Options){
		"identity":           newerIdentity(`"format":1`, `"format":2,"round":"now a text"`),
		"identity's new key": newerIdentity(`"format":1`, `"format":1,"zone":"a"`),
		"kind of log":        newerIdentity("boltdb+journal", "wal"),
		"journal": func(t *testing.T, o Options) {
			overwrite(t, filepath.Join(o.DataDir, storage.LogFile+".journal0"), func(b []byte) []byte {
				b[6] = 2
				binary.LittleEndian.PutUint32(b[24:], crc32.Checksum(b[:24], castagnoli))
				return b
			})
		},
		"events": func(t *testing.T, o Options) {
			must(t, os.WriteFile(filepath.Join(o.DataDir, storage.TopicsDir, "version"), []byte("2\n"), 0o600))
		},
		"snapshot's header": newerSnapshot(func(_ *testing.T, b []byte) []byte {
			b[7] = 2
			binary.BigEndian.PutUint32(b[16:], crc32.Checksum(b[:16], castagnoli))
			return b
		}),
		"snapshot's state": newerSnapshot(func(t *testing.T, b []byte) []byte {
			r, err := zstd.NewReader(bytes.NewReader(b[storage.StateHeaderBytes:]))
			must(t, err)
			defer r.Close()
			state, err := io.ReadAll(r)
			must(t, err)
			state[bytes.IndexFunc(state, func(r rune) bool { return r < ' ' })] = 200 // the version, after the magic
			w, err := zstd.NewWriter(nil)
			must(t, err)
			return w.EncodeAll(state, b[:storage.StateHeaderBytes])
		}),
		"log entry":  newerEntry(fsm.Command{Kind: fsm.KindSetFormat, Format: 1}, func(body []byte) { body[0]++ }),
		"log format": newerEntry(fsm.Command{Kind: fsm.KindSetFormat, Format: fsm.Format + 1}, func([]byte) {}),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simulate(t, func(t *testing.T) {
				n := newCluster(t, 1, withWAL)[0]
				register(t, n, "name")
				takeSnapshot(t, n)
				n.Close()
				o := n.opts
				o.Listen = n.Address()
				change(t, o)
				check := func(what string, err error) {
					if !errors.Is(err, versions.ErrNewer) || errors.Is(err, ErrDamaged) || strings.Contains(err.Error(), "damaged") {
						t.Fatalf("%s: got %v, want %v", what, err, versions.ErrNewer)
					}
				}
				_, err := readUnchanged(t, o.DataDir)
				check("read", err)
				_, _, err = Recover(o.DataDir)
				check("recover", err)
				check("open", openAndEnd(t, o))
			})
		})
	}
}
