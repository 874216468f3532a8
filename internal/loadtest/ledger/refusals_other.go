//go:build !(linux || darwin || freebsd || netbsd || openbsd || dragonfly)

package ledger

import (
	"errors"
	"os"
	"sync/atomic"
)

func mapNumber(*os.File) (*atomic.Uint64, func() error, error) {
	return nil, nil, errors.New("servants cannot tell what became of each other's calls on this system")
}
