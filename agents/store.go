package agents

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/klauspost/compress/s2"
	"github.com/minio/minlz"

	"github.com/pyro-cluster/pyro-cluster/events"
)

// hash is the SHA-256 of a module.
type hash [32]byte

func hashOf(b []byte) hash { return sha256.Sum256(b) }

// MarshalText implements [encoding.TextMarshaler].
func (h hash) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, h[:]), nil }

// UnmarshalText implements [encoding.TextUnmarshaler].
func (h *hash) UnmarshalText(text []byte) error {
	if len(text) != 2*len(h) {
		return errors.New("a hash has 64 digits")
	}
	_, err := hex.Decode(h[:], text)
	return err
}

// The durable topics for what is too large for the entries of the name server.
const (
	codeTopic  = "agents.code"
	stateTopic = "agents.state"
)

// inlineBytes is how large a state may be, or a patch, that is in the agent's entry.
const inlineBytes = 1024

// patchDivisor is the part of a state that may be in a patch.  With more in it the state is stored
// anew.
const patchDivisor = 8

// refreshAfter returns how old what an agent has in the topics may get.  Events are purged from the
// oldest one on, so an agent that waits for months would keep them all.
func (h *Host) refreshAfter() time.Duration { return 12 * h.opts.Sweep }

// isOld reports whether what was stored then, in milliseconds since 1970, is to be stored anew.
func (h *Host) isOld(stored int64) bool {
	return time.Since(time.UnixMilli(stored)) >= h.refreshAfter()
}

// storeState puts a state into a record.  If it is large, the topic gets it, or only a patch if
// base, which is what r.Base has, is known and not old.  It returns what r.Base has then.
func (h *Host) storeState(ctx context.Context, r *record, state, base []byte) ([]byte, error) {
	r.State, r.Patch = nil, nil
	if len(state) <= inlineBytes {
		r.State, r.Base, r.Based = state, nil, 0
		return nil, nil
	}
	if base != nil && !h.isOld(r.Based) {
		if patch, ok := diff(base, state, len(state)/patchDivisor); ok && len(patch) <= inlineBytes {
			r.State = patch
			return base, nil
		} else if ok {
			var err error
			r.Patch, err = store(ctx, h.topics, stateTopic, patch)
			return base, err
		}
	}
	at, err := store(ctx, h.topics, stateTopic, state)
	if err != nil {
		return nil, err
	}
	r.Base, r.Based = at, r.Saved
	return state, nil
}

// loadState returns the state that a record has, and what is at r.Base.
func (h *Host) loadState(ctx context.Context, r *record) (state, base []byte, err error) {
	if r.Base == nil {
		return r.State, nil, nil
	}
	patch := r.State
	if r.Patch != nil {
		if patch, err = load(ctx, h.topics, stateTopic, r.Patch); err != nil {
			return nil, nil, err
		}
	}
	if base, err = load(ctx, h.topics, stateTopic, r.Base); err != nil || len(patch) == 0 {
		return base, base, err
	}
	state, err = apply(base, patch)
	return state, base, err
}

// partBytes is how much goes into one event, with room for what else that has.
const partBytes = 1<<20 - 4096

// blob is where some bytes are in a durable topic, compressed: the numbers of events that have
// them, in order.
type blob []uint64

// compressBuffers has memory for compress.  Append copies what it gets.
var compressBuffers = sync.Pool{New: func() any { return new([]byte) }}

func store(ctx context.Context, c *events.Client, topic string, data []byte) (blob, error) {
	var b blob
	buf := compressBuffers.Get().(*[]byte)
	defer compressBuffers.Put(buf)
	data, err := compress(*buf, data) // every node writes what there is
	*buf = data
	if err != nil {
		return nil, err
	}
	for {
		part := data[:min(len(data), partBytes)]
		data = data[len(part):]
		n, err := c.Append(ctx, topic, events.NewEvent{Message: part})
		if err != nil {
			return nil, fmt.Errorf("agents: write to the topic %s: %w", topic, err)
		}
		if b = append(b, n); len(data) == 0 {
			return b, nil
		}
	}
}

// compress returns data as one block, in the memory of room if that is enough.  MinLZ takes two
// thirds of the time of S2, and has no blocks as large as a module may be.
func compress(buf, data []byte) ([]byte, error) {
	if len(data) > minlz.MaxBlockSize {
		return s2.Encode(nil, data), nil
	}
	return minlz.Encode(buf, data, minlz.LevelSuperFast)
}

// expand returns what a block of compress has.
func expand(block []byte) ([]byte, error) {
	if len(block) > 0 && block[0] == 0 { // one of S2 begins with its length
		return minlz.Decode(nil, block)
	}
	return s2.Decode(nil, block)
}

func load(ctx context.Context, c *events.Client, topic string, b blob) ([]byte, error) {
	var data []byte
	for _, n := range b {
		e, err := c.ReadOne(ctx, topic, n)
		if err != nil {
			return nil, fmt.Errorf("agents: read the topic %s: %w", topic, err)
		}
		if e.Number != n {
			return nil, fmt.Errorf("agents: event %d of the topic %s is gone", n, topic)
		}
		var part []byte
		if err := e.Decode(&part); err != nil {
			return nil, fmt.Errorf("agents: read event %d of the topic %s: %w", n, topic, err)
		}
		if data == nil {
			data = part // mostly the only one
		} else {
			data = append(data, part...)
		}
	}
	data, err := expand(data)
	if err != nil {
		return nil, fmt.Errorf("agents: read the topic %s: %w", topic, err)
	}
	return data, nil
}
