package console

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"sync"
	"time"
)

// tokens makes the CSRF tokens of forms.  Another site cannot guess them, and each is valid only
// for one user and the same parts.
type tokens struct{ key [32]byte }

func (t *tokens) of(who string, parts ...any) string {
	mac := hmac.New(sha256.New, t.key[:])
	fmt.Fprintf(mac, "%q %q", who, parts)
	return hex.EncodeToString(mac.Sum(nil))
}

const (
	noteTime = 15 * time.Second
	maxNotes = 100
)

// flashMessages hold the results of changes until the user's next page has shown them.
type flashMessages struct {
	mu   sync.Mutex // guards list
	list []note     // the oldest first
}

type note struct {
	id, text string
	at       time.Time
}

// leave stores a message, and returns its id.
func (n *flashMessages) leave(text string) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.list = append(n.list, note{rand.Text(), text, time.Now()})
	if len(n.list) > maxNotes {
		n.list = slices.Delete(n.list, 0, len(n.list)-maxNotes)
	}
	return n.list[len(n.list)-1].id
}

func (n *flashMessages) take(id string) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.list = slices.DeleteFunc(n.list, func(x note) bool { return time.Since(x.at) > noteTime })
	for _, x := range n.list {
		if x.id == id {
			return x.text
		}
	}
	return ""
}
