package wire

import (
	"net"
	"sync"
	"time"
)

const backPressureCheck = time.Second

// BackPressure lets bytes wait in a socket for as long as a slow peer is alive.
//
// Linux applies the timeout of [SetKeepaliveTimeout] also to a live peer whose receive window stays
// closed, and then discards all that waits.  So while bytes may wait, BackPressure keeps that timeout
// off unless the peer's kernel has stopped answering.
type BackPressure struct {
	Socket  net.Conn      // the socket beneath TLS
	Timeout time.Duration // the socket's keepalive timeout

	mu         sync.Mutex // guards what follows
	isWatching bool       // a check is scheduled
	isExpected bool       // Expect was called since the last check
}

// Expect is called before a write that may fill the peer's receive window.
func (b *BackPressure) Expect() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.isExpected = true
	if !b.isWatching {
		b.isWatching = true
		ClearKeepaliveTimeout(b.Socket)
		time.AfterFunc(backPressureCheck, b.check)
	}
}

// check repeats until the socket is empty or closed.
func (b *BackPressure) check() {
	b.mu.Lock()
	defer b.mu.Unlock()
	_, waiting := Sending(b.Socket)
	b.isWatching = b.isExpected || waiting > 0
	b.isExpected = false
	if b.isWatching && !isUnresponsive(b.Socket) {
		ClearKeepaliveTimeout(b.Socket)
	} else {
		SetKeepaliveTimeout(b.Socket, b.Timeout)
	}
	if b.isWatching {
		time.AfterFunc(backPressureCheck, b.check)
	}
}
