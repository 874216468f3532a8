//go:build !linux

package wire

import (
	"io"
	"time"
)

// poller is for Linux alone.
type poller struct{}

func newPoller(io.Reader) *poller { return &poller{} }

func (p *poller) wait([]byte, time.Duration) int { return 0 }

func (p *poller) unmute() {}
