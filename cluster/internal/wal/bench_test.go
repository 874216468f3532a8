package wal

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// BenchmarkStoreLog writes entries before bbolt, and deletes old ones each 16 MB as a node does.
func BenchmarkStoreLog(b *testing.B) {
	for _, bytes := range []int{200, 16 << 10, 1 << 20} {
		b.Run(fmt.Sprint(bytes), func(b *testing.B) {
			path := filepath.Join(b.TempDir(), "log")
			store, err := raftboltdb.NewBoltStore(path)
			if err := errors.Join(err, Create(path)); err != nil {
				b.Fatal(err)
			}
			l, err := Open(path, store, run)
			if err != nil {
				b.Fatal(err)
			}
			defer l.Close()
			data, each := make([]byte, bytes), uint64(16<<20/bytes)
			for index := uint64(1); b.Loop(); index++ {
				err := l.StoreLog(&raft.Log{Index: index, Term: 1, Data: data})
				if index%each == 0 {
					err = errors.Join(err, l.DeleteRange(0, index-each/2))
				}
				if err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
