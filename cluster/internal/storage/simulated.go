package storage

import (
	"github.com/hashicorp/raft"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/host"
)

// simulatedBolt lets a simulated disk delay or fail the transactions of raft-boltdb.
type simulatedBolt struct {
	Backend
	disk host.Disk
	path string
}

// onHost returns bolt, whose file is at path, behind the faults of its disk if that is simulated.
func onHost(bolt Backend, path string) Backend {
	if m := host.Of(path); m != nil {
		return simulatedBolt{bolt, m.Disk, path}
	}
	return bolt
}

func (s simulatedBolt) commit(transaction func() error) error {
	if err := s.disk.Commit(s.path); err != nil {
		return err
	}
	return transaction()
}

func (s simulatedBolt) StoreLog(entry *raft.Log) error { return s.StoreLogs([]*raft.Log{entry}) }

func (s simulatedBolt) StoreLogs(entries []*raft.Log) error {
	return s.commit(func() error { return s.Backend.StoreLogs(entries) })
}

func (s simulatedBolt) DeleteRange(low, high uint64) error {
	return s.commit(func() error { return s.Backend.DeleteRange(low, high) })
}

func (s simulatedBolt) Set(key, value []byte) error {
	return s.commit(func() error { return s.Backend.Set(key, value) })
}

func (s simulatedBolt) SetUint64(key []byte, value uint64) error {
	return s.commit(func() error { return s.Backend.SetUint64(key, value) })
}
