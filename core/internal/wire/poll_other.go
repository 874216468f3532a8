//go:build !linux

package wire

import (
	"io"
	"time"
)

// poller does nothing, because polling is implemented only on Linux.
type poller struct{}

func newPoller(io.Reader) *poller { return &poller{} }

func (p *poller) isDue() bool { return false }

func (p *poller) wait([]byte, time.Duration) int { return 0 }

func (p *poller) unmute() {}
