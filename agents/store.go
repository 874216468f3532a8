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

// The durable topics for data that is too large for the entries of the name server.
const (
	codeTopic  = "agents.code"
	stateTopic = "agents.state"
)

// inlineBytes is the largest state or patch that is stored in the agent's entry.
const inlineBytes = 1024

// patchDivisor bounds a patch to this fraction of the state.  Beyond it the whole state is stored.
const patchDivisor = 8

// refreshAfter returns the age at which an agent's data is stored again.  Topics are purged from
// the oldest event on, so an agent that waits for months would block the purge.
func (h *Host) refreshAfter() time.Duration { return 12 * h.opts.Sweep }

// isOld reports whether data stored at that time, in milliseconds since 1970, is due for a refresh.
func (h *Host) isOld(stored int64) bool {
	return time.Since(time.UnixMilli(stored)) >= h.refreshAfter()
}

// storeState puts a state into a record.  A large state goes to the topic: as a patch if base, the
// content of r.Base, is known and not old, and otherwise whole.  It returns the new content of
// r.Base.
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

// loadState returns the state of a record, and the content of r.Base.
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

// partBytes is the payload of one event, with room for its header.
const partBytes = 1<<20 - 4096

// blob locates compressed bytes in a durable topic: the numbers of their events, in order.
type blob []uint64

// compressBuffers pools the buffers of compress.  Append copies its argument.
var compressBuffers = sync.Pool{New: func() any { return new([]byte) }}

func store(ctx context.Context, c *events.Client, topic string, data []byte) (blob, error) {
	var b blob
	buf := compressBuffers.Get().(*[]byte)
	defer compressBuffers.Put(buf)
	data, err := compress(*buf, data) // every node stores the result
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
		b = append(b, n)
		if len(data) == 0 {
			return b, nil
		}
	}
}

// compress returns data as one block, in buf if that is large enough.  MinLZ takes two thirds of
// the time of S2, but its blocks are smaller than the largest module.
func compress(buf, data []byte) ([]byte, error) {
	if len(data) > minlz.MaxBlockSize {
		//lint:ignore SA1019 hosts of 0.10 read no other format for so large a block
		return s2.Encode(nil, data), nil
	}
	return minlz.Encode(buf, data, minlz.LevelSuperFast)
}

// expand decompresses a block of compress.
func expand(block []byte) ([]byte, error) {
	if len(block) > 0 && block[0] == 0 { // an S2 block begins with its length, which is not 0
		return minlz.Decode(nil, block)
	}
	// Stored data: early releases wrote S2 blocks of every size.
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
			data = part // usually the only part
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
