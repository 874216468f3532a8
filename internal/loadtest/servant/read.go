package servant

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"iter"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/ledger"
)

// ReadLedger yields the ids in a remote servant's ledger up to its current end, as [ledger.Read]
// does.  caller must address a single servant, since each member of a group has its own ledger.  A
// servant without a ledger gives an AttributeError.
func ReadLedger(ctx context.Context, caller core.Caller) iter.Seq2[ledger.ID, error] {
	return func(yield func(ledger.ID, error) bool) {
		offset := 0
		read := func(p []byte) (int, error) {
			var part []byte
			if err := caller.Call(ctx, "ledger", &part, offset, len(p)); err != nil {
				return 0, err
			}
			switch {
			case len(part) == 0:
				return 0, io.EOF
			case len(part) > len(p):
				return 0, fmt.Errorf("servant: ledger(%d, %d) returned %d bytes", offset, len(p), len(part))
			}
			offset += len(part)
			return copy(p, part), nil
		}
		// ledger.Read reuses a buffered reader of this size, so each call fetches up to maxPart
		// bytes.
		ledger.Read(bufio.NewReaderSize(readerFunc(read), maxPart))(yield)
	}
}

type readerFunc func(p []byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }
