package env

import (
	"context"
	"log/slog"
	"os"
	"sync"
)

// secretSource follows a client's --secret-file, so that a rotation needs no restart.  It is safe
// for concurrent use.
type secretSource struct {
	path string
	log  *slog.Logger // may be nil

	mu      sync.Mutex // guards what follows, and keeps an older read from replacing a newer one
	last    string
	failing bool
}

// credentials is a [core.ProxyOptions].Credentials.  While the file is unusable, as it is for a
// moment when it is replaced, the last secret stays in use.
func (s *secretSource) credentials(context.Context) (any, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if info, err := os.Stat(s.path); err == nil && !info.Mode().IsRegular() {
		return s.last, nil // a second read of a pipe or a terminal could block
	}
	secret, err := firstLine("--secret-file", s.path)
	if err == nil {
		s.last = secret
	} else if !s.failing && s.log != nil {
		s.log.Warn("cannot read the secret again; the previous one stays in use", "error", err)
	}
	s.failing = err != nil
	return s.last, nil
}
