// Package sdnotify reports the state of a Type=notify service to systemd, by the protocol of
// sd_notify(3): a datagram of NAME=VALUE lines to the socket in NOTIFY_SOCKET.
package sdnotify

import (
	"fmt"
	"net"
	"strings"
	"time"
)

// Service is the path of systemd's socket.  A leading @ means the abstract namespace.  An empty Service
// means that systemd did not start the program, and its methods do nothing.
type Service string

// Ready says that the service has started, so that "systemctl start" returns, and sets the status.
func (s Service) Ready(status string) error { return s.send("READY=1\n" + statusLine(status)) }

// Stopping says that the service is about to end.
func (s Service) Stopping() error { return s.send("STOPPING=1") }

// ExtendTimeout asks systemd not to kill the service for that long, whatever its unit's timeout is.
func (s Service) ExtendTimeout(d time.Duration) error {
	return s.send(fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", d.Microseconds()))
}

// Status sets the line that "systemctl status" shows.
func (s Service) Status(text string) error { return s.send(statusLine(text)) }

func statusLine(text string) string { return "STATUS=" + strings.ReplaceAll(text, "\n", "; ") }

func (s Service) send(state string) error {
	if s == "" {
		return nil
	}
	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: string(s), Net: "unixgram"})
	if err != nil {
		return fmt.Errorf("notify systemd: %w", err)
	}
	defer conn.Close()
	if _, err := conn.Write([]byte(state)); err != nil {
		return fmt.Errorf("notify systemd: %w", err)
	}
	return nil
}
