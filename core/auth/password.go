package auth

import (
	"context"
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/internal/handshake"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
)

const (
	defaultIterations = 600_000 // OWASP's advice for PBKDF2-HMAC-SHA256
	maxIterations     = 10_000_000
	saltBytes         = 16
	maxPassword       = 1 << 10
	// maxHashing limits concurrent password hashes, and so the processors that a brute-force
	// attempt can occupy.
	maxHashing = 2

	hashScheme = "pbkdf2-sha256"
)

// passlib's base64: no padding, "." for "+".
var hashEncoding = base64.NewEncoding("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789./").WithPadding(base64.NoPadding)

// PasswordOptions set up [Passwords].
type PasswordOptions struct {
	// File has a line NAME:HASH for each user.  Empty lines and lines that begin with # are
	// ignored.  Hashes are those of [HashPassword] and Python's passlib.hash.pbkdf2_sha256.  A
	// change of the file applies to the next client.  While it is unreadable, the previous content
	// stays valid.  Once it has only comments, nobody is admitted.  examples/guides/password_line.py
	// prints a line.
	File string
	// Logger gets the errors of reloading the file.  Nil discards them.
	Logger *slog.Logger
}

// Passwords authenticates users by "user" and "password" in the handshake.  A correct password is
// cached, so only its first use costs a slow hash.  Concurrent hashes are limited, so guessing
// cannot occupy the whole server.
type Passwords struct {
	opts    PasswordOptions
	hashing *handshake.Queue // limits concurrent hashing to maxHashing
	memory  [32]byte         // key for the cache of correct passwords

	mu     sync.Mutex // protects what follows
	seen   fs.FileInfo
	users  *users
	failed string // text of the last failure, which is logged once
}

// users holds the users of one version of the file.
type users struct {
	hashes map[string]hash
	slow   hash // the costliest hash, used for unknown users

	mu    sync.Mutex // protects right
	right map[string][]byte
}

type hash struct {
	iterations int
	salt, sum  []byte
}

// NewPasswords reads the file.
func NewPasswords(opts PasswordOptions) (*Passwords, error) {
	if opts.Logger == nil {
		opts.Logger = slog.New(slog.DiscardHandler)
	}
	p := &Passwords{opts: opts, hashing: handshake.NewQueue(maxHashing)}
	rand.Read(p.memory[:])
	if err := p.readLocked(); err != nil {
		return nil, err
	}
	return p, nil
}

// HashPassword returns the HASH for a line of [PasswordOptions].File.
func HashPassword(password string) (string, error) {
	if password == "" || len(password) > maxPassword {
		return "", fmt.Errorf("auth: password of %d bytes: want 1 to %d", len(password), maxPassword)
	}
	return newHash(password, defaultIterations)
}

func newHash(password string, iterations int) (string, error) {
	h := hash{iterations: iterations, salt: make([]byte, saltBytes)}
	rand.Read(h.salt)
	var err error
	if h.sum, err = h.of(password); err != nil {
		return "", err
	}
	return fmt.Sprintf("$%s$%d$%s$%s", hashScheme, h.iterations, hashEncoding.EncodeToString(h.salt), hashEncoding.EncodeToString(h.sum)), nil
}

func (h hash) of(password string) ([]byte, error) {
	sum, err := pbkdf2.Key(sha256.New, password, h.salt, h.iterations, sha256.Size)
	if err != nil {
		return nil, fmt.Errorf("auth: %w", err)
	}
	return sum, nil
}

// Check is a [Check].  The name of the user becomes the client's principal.
func (p *Passwords) Check(ctx context.Context, handshake any) error {
	dict, _ := handshake.(map[string]any)
	name, ok := text(dict["user"])
	password, ok2 := text(dict["password"])
	if !ok || !ok2 || len(password) > maxPassword {
		return denied("no user and password")
	}
	if err := p.verify(ctx, name, password); err != nil {
		return err
	}
	core.SetPrincipal(ctx, name)
	return nil
}

// verify checks a password against the cache, or else by its hash once fewer than maxHashing are running.
func (p *Passwords) verify(ctx context.Context, name, password string) error {
	u := p.current()
	mac := sign(p.memory[:], name+"\x00"+password)
	if u.remembers(name, mac) {
		return nil
	}
	err := p.hashing.Enter(ctx)
	switch {
	case errors.Is(err, handshake.ErrClientLeft):
		return err
	case err != nil:
		return errors.New("too many logins at a time")
	}
	defer p.hashing.Leave()
	// Check the cache again.  After a restart all clients of a user arrive at once, and only the
	// first needs to compute the hash.
	if u.remembers(name, mac) {
		return nil
	}

	h, known := u.hashes[name]
	if !known {
		h = u.slow // so that timing does not reveal which users exist
	}
	sum, err := h.of(password)
	if err != nil {
		return err
	}
	if !hmac.Equal(sum, h.sum) || !known {
		return denied("wrong password, or user %.100q is unknown", name)
	}
	u.remember(name, mac)
	return nil
}

func (u *users) remembers(name string, mac []byte) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return hmac.Equal(u.right[name], mac)
}

func (u *users) remember(name string, mac []byte) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.right[name] = mac
}

// current returns the users, read again if the file changed.
func (p *Passwords) current() *users {
	p.mu.Lock()
	defer p.mu.Unlock()
	info, err := os.Stat(p.opts.File)
	unchanged := err == nil && info.ModTime().Equal(p.seen.ModTime()) && info.Size() == p.seen.Size() && os.SameFile(info, p.seen)
	if unchanged && p.failed == "" {
		return p.users
	}
	err = p.readLocked()
	switch {
	case err == nil:
		p.failed = ""
		p.opts.Logger.Info("users reloaded", "file", p.opts.File)
	case err.Error() != p.failed:
		p.failed = err.Error()
		p.opts.Logger.Error("cannot reload the users; the previous ones stay valid", "error", err)
	}
	return p.users
}

// readLocked reads the file.  It stats it first, so that a concurrent change is seen the next time.
func (p *Passwords) readLocked() error {
	info, err := os.Stat(p.opts.File)
	if err != nil {
		return fmt.Errorf("auth: users: %w", err)
	}
	content, err := textfile.ReadCredentials(p.opts.File)
	if err != nil {
		return fmt.Errorf("auth: users: %w", err)
	}
	u, err := parseUsers(content)
	if errors.Is(err, errOnlyComments) && p.users != nil {
		p.opts.Logger.Error("the file of users has only comments; every client is refused", "file", p.opts.File)
		u, err = &users{slow: p.users.slow}, nil
	}
	if err != nil {
		return fmt.Errorf("auth: users: %s: %w", p.opts.File, err)
	}
	p.seen, p.users = info, u
	return nil
}

func parseUsers(content []byte) (*users, error) {
	u := &users{hashes: map[string]hash{}, right: map[string][]byte{}}
	lines, hasComments, err := textfile.Lines(content)
	if err != nil {
		return nil, err
	}
	if len(lines) == 0 && hasComments {
		return nil, fmt.Errorf("no user, %w", errOnlyComments)
	}
	for _, line := range lines {
		n := line.Number
		name, encoded, ok := strings.Cut(line.Text, ":")
		name, encoded = textfile.Trim(name), textfile.Trim(encoded)
		if !ok || name == "" {
			return nil, fmt.Errorf("line %d: want NAME:HASH", n)
		}
		h, err := parseHash(encoded)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", n, err)
		}
		if _, twice := u.hashes[name]; twice {
			return nil, fmt.Errorf("line %d: user %q is there already", n, name)
		}
		u.hashes[name] = h
		if h.iterations > u.slow.iterations {
			u.slow = h
		}
	}
	if len(u.hashes) == 0 {
		return nil, errors.New("no user")
	}
	return u, nil
}

func parseHash(text string) (hash, error) {
	parts := strings.Split(text, "$")
	if len(parts) != 5 || parts[0] != "" || parts[1] != hashScheme {
		return hash{}, fmt.Errorf("hash is no $%s$iterations$salt$sum", hashScheme)
	}
	n, err := strconv.Atoi(parts[2])
	if err != nil || n < 1 || n > maxIterations {
		return hash{}, fmt.Errorf("%.20q iterations: want 1 to %d", parts[2], maxIterations)
	}
	salt, err := hashEncoding.DecodeString(parts[3])
	if err != nil {
		return hash{}, errors.New("salt is no base64")
	}
	sum, err := hashEncoding.DecodeString(parts[4])
	if err != nil || len(sum) != sha256.Size {
		return hash{}, fmt.Errorf("sum has %d bytes, want %d in base64", len(sum), sha256.Size)
	}
	return hash{n, salt, sum}, nil
}
