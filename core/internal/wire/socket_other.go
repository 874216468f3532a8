//go:build !(linux || darwin || freebsd || netbsd || openbsd || dragonfly)

package wire

import "net"

const MaxAsk = 0

// Asker is a stub on systems that cannot peek at a socket.
type Asker struct{}

func NewAsker(net.Conn) *Asker { return nil }

func (a *Asker) Ask(out, in []byte) (sent, got int, stale bool) { return 0, 0, false }
