package settings

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
)

// secretSource follows a client's secret file, so that a rotation needs no restart.  It is safe
// for concurrent use.
type secretSource struct {
	what string // names the setting in errors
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
	secret, err := firstLine(s.what, s.path)
	if err == nil {
		s.last = secret
	} else if !s.failing && s.log != nil {
		s.log.Warn("cannot read the secret again; the previous one stays in use", "error", err)
	}
	s.failing = err != nil
	return s.last, nil
}

// firstLine returns the first line of a secret file, skipping blank lines and comments.  what
// names the setting in errors.
func firstLine(what, file string) (string, error) {
	lines, err := SecretLines(what, file)
	if err != nil {
		return "", err
	}
	return lines[0].Text, nil
}

// SecretLines returns the lines of a secret file.  It fails if there are none.
func SecretLines(what, file string) ([]textfile.Line, error) {
	const hint = "name a file with the secret in its first line"
	content, err := textfile.ReadCredentials(file)
	if err != nil {
		return nil, invalid(fmt.Errorf("%s: %w", what, err), hint)
	}
	lines, hasComments, err := textfile.Lines(content)
	switch {
	case err != nil:
		return nil, invalid(fmt.Errorf("%s %s: %w", what, file, err), "")
	case len(lines) == 0 && hasComments:
		return nil, invalid(fmt.Errorf("%s %s has no secret, only comments", what, file), "write a secret that does not begin with #")
	case len(lines) == 0:
		return nil, invalid(fmt.Errorf("%s %s has no secret", what, file), "write it into the first line")
	}
	return lines, nil
}
