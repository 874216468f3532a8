//go:build !(linux || darwin || freebsd || netbsd || openbsd || dragonfly)

package wire

import "net"

const MaxAsk = 0

// Asker is for systems whose sockets can be peeked at.
type Asker struct{}

func NewAsker(net.Conn) *Asker { return nil }

func (a *Asker) Ask(out, in []byte) (sent, got int, stale bool) { return 0, 0, false }

// QuietCheck is not available: a connection that the server closed is noticed by the write that
// fails.
func QuietCheck(net.Conn) func() bool { return nil }
