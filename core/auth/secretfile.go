package auth

import (
	"bytes"
	"cmp"
	"context"
	"crypto/hmac"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
)

// SecretFile is like [Secret], with one secret per line of a file.  Blank lines and lines that begin
// with # are skipped.  Instead of sending its secret, a client may sign a token with it ([Signer]).
// The signing key is the part of the line after the name, and must have at least 16 bytes.
//
// It reads the file again for each client, so that a change takes effect at once.  While the file
// is unreadable, invalid or blank, as it is for a moment when it is rewritten, the previous secrets
// stay valid.  Once it has only comments, nobody is admitted.
//
// A line such as "ops:", which has a name and no secret, is an error at first, and is skipped later.
// The file may have 8 MiB.
func SecretFile(file string) (Check, error) { return SecretFileWithLogger(file, nil) }

// SecretFileWithLogger is like [SecretFile], but logs errors in a changed file, once per error.  A
// nil logger discards them.
func SecretFileWithLogger(file string, log *slog.Logger) (Check, error) {
	f := &secretFile{path: file, log: slog.New(slog.DiscardHandler)}
	if err := f.readLocked(); err != nil {
		return nil, err
	}
	if lines := f.last.nameOnlyLines; len(lines) > 0 {
		return nil, fmt.Errorf("auth: secrets: %s: line %d: %w", file, lines[0], errNameOnly)
	}
	f.log = cmp.Or(log, f.log)
	tokens := &Tokens{skew: defaultSkew, used: map[string]struct{}{}, since: time.Now()}
	return func(ctx context.Context, handshake any) error {
		now := f.current()
		if now == nil {
			return denied("%s has only comments", file)
		}
		if token, ok := field(handshake, "token"); ok && strings.HasPrefix(token, tokenVersion+":") {
			return tokens.check(ctx, handshake, now.keyFor(token, tokenScopeOf(ctx).audience))
		}
		return now.check(ctx, handshake)
	}, nil
}

// secretFile follows the changes of a file.
type secretFile struct {
	path string
	log  *slog.Logger

	// mu protects what follows.  It is held while the file is read, so that an older version never
	// replaces a newer one.
	mu     sync.Mutex
	last   *secrets // nil if all are commented out
	failed string   // text of the error that was logged last
}

func (f *secretFile) current() *secrets {
	f.mu.Lock()
	defer f.mu.Unlock()
	err := f.readLocked()
	if err == nil {
		f.failed = ""
		return f.last
	}
	if errors.Is(err, errOnlyComments) {
		f.last = nil
	}
	if err.Error() != f.failed {
		f.failed = err.Error()
		if f.last == nil {
			f.log.Error("the secret file has no secret; every client is refused", "error", err)
		} else {
			f.log.Error("the secret file is unusable; the previous secrets stay valid", "error", err)
		}
	}
	return f.last
}

func (f *secretFile) readLocked() error {
	content, err := textfile.ReadCredentials(f.path)
	if err != nil {
		return fmt.Errorf("auth: secrets: %w", err)
	}
	if f.last != nil && bytes.Equal(content, f.last.content) {
		return nil
	}
	next, err := parseSecrets(content)
	if err != nil {
		return fmt.Errorf("auth: secrets: %s: %w", f.path, err)
	}
	if len(next.nameOnlyLines) > 0 {
		f.log.Warn("skipping the lines of the secret file that have nothing after their name", "file", f.path, "lines", next.nameOnlyLines)
	}
	f.last = next
	return nil
}

// secrets are the lines of one version of a file.
type secrets struct {
	content []byte
	check   Check
	keys    map[string][][]byte // signing keys by name; a name has several during a rotation

	nameOnlyLines []int // the numbers of lines such as "ops:", which are skipped
}

// keyFor finds the key that signed a token.  It returns a map from the token's name to that key, or
// nil if no key matches.
func (s *secrets) keyFor(token, audience string) map[string][]byte {
	name := SecretName(token)
	signed, signature, _ := strings.CutLast(token, ":")
	for _, key := range s.keys[name] {
		if len(token) <= maxToken && hmac.Equal([]byte(signature), sign(key, withAudience(signed, audience))) {
			return map[string][]byte{name: key}
		}
	}
	return nil
}

var errOnlyComments = errors.New("only comments (lines that begin with #)")

// foreignComment matches a comment in another syntax, and a named secret that is commented out in
// it.  A random secret in base64 may begin with "//", but has neither a space nor a colon.
var foreignComment = regexp.MustCompile(`^(?:(?://+|;+|--+)(?:$|\s)|(?://|;)[\w.@-]+:)`)

func parseSecrets(content []byte) (*secrets, error) {
	lines, hasComments, err := textfile.Lines(content)
	switch {
	case err != nil:
		return nil, err
	case len(lines) == 0 && hasComments:
		return nil, fmt.Errorf("no secret, %w", errOnlyComments)
	case len(lines) == 0:
		return nil, errors.New("no secret: the file is empty")
	}
	s := &secrets{content: content, keys: make(map[string][][]byte)}
	var accepted []string
	for _, line := range lines {
		if foreignComment.MatchString(line.Text) {
			return nil, fmt.Errorf("line %d: looks like a comment, but would be a secret: begin comments with #", line.Number)
		}
		if isNameOnly(line.Text) {
			s.nameOnlyLines = append(s.nameOnlyLines, line.Number)
			continue
		}
		// A client that reads its own file may send that file's byte order mark along.
		accepted = append(accepted, line.Text, "\ufeff"+line.Text)
		name, spacedKey, named := strings.Cut(line.Text, ":")
		if !named {
			if len(line.Text) >= minKeyBytes {
				s.keys[""] = append(s.keys[""], []byte(line.Text))
			}
			continue
		}
		name, key := textfile.Trim(name), textfile.Trim(spacedKey)
		if name == tokenVersion {
			return nil, fmt.Errorf("line %d: %s cannot be a name, since tokens begin with it", line.Number, tokenVersion)
		}
		accepted = append(accepted, name+":"+key)
		for _, key := range slices.Compact([]string{key, spacedKey}) {
			if len(key) >= minKeyBytes {
				s.keys[name] = append(s.keys[name], []byte(key))
			}
		}
	}
	if len(accepted) == 0 {
		s.check = func(context.Context, any) error { return denied("no line has a secret") }
		return s, nil
	}
	s.check, err = oneOfSecrets(accepted)
	return s, err
}
