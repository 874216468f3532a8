package conductor

import (
	"bytes"
	"cmp"
	"context"
	"math/rand/v2"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
)

// The size limits of a call apply to its message, as the client has encoded it.  Serpent may grow an
// argument to four times its size, and base64 to four thirds.
const (
	// maxCallBytes leaves room for a bytes argument of 400 KiB in any encoding.
	maxCallBytes = 2 << 20
	// maxLoggedCallBytes is the limit in active mode, where a call is one event of the log.
	maxLoggedCallBytes = 1 << 20
)

// callLimit returns the size of the largest call that may change an object in that mode.
func callLimit(mode Mode) int {
	if mode == ModeActive {
		return maxLoggedCallBytes
	}
	return maxCallBytes
}

func errTooLarge(size, limit int) error {
	return notRun(python.MessageTooLargeError.New("a call of %d bytes, as its client has encoded it: a replicated object takes at most %d", size, limit))
}

// sendInParts is [Service.send] for a request that does not fit into a message between nodes.  body is
// the encoded request.
func (s *Service) sendInParts(ctx context.Context, node string, q *leaderRequest, body []byte) ([]byte, error) {
	if len(q.request) > maxCallBytes+keyBytes {
		return nil, errTooLarge(len(q.request), maxCallBytes)
	}
	id, offset := rand.Uint64(), 0
	for part := range slices.Chunk(body, maxRecordBytes) {
		request := append(varint.AppendUint(nil, uint64(offset)), part...)
		if _, err := s.send(ctx, node, &leaderRequest{kind: requestUpload, object: q.object, number: id, request: request}); err != nil {
			// The leader has changed, or ctx has ended.  The call has not run, so it can be sent again.
			return nil, cmp.Or(context.Cause(ctx), errNotLeading)
		}
		offset += len(part)
	}
	return s.send(ctx, node, &leaderRequest{kind: requestUploaded, object: q.object, number: id})
}

// keyBytes is an upper bound on the bytes that a node adds to a call for its idempotency key, after
// it has checked the call's size.
const keyBytes = 64

// uploadedRequest returns the request that a requestUploaded stands for.
func (s *Service) uploadedRequest(q *leaderRequest) (*leaderRequest, error) {
	s.mu.Lock()
	v := s.supervisors[q.object]
	s.mu.Unlock()
	if v == nil {
		return nil, errNotLeading
	}
	body, ok := bytes.CutPrefix(v.takeUpload(q.number), []byte(messagePrefix))
	if !ok { // the parts went to an earlier term of this node
		return nil, errNotLeading
	}
	return parseLeaderRequest(body)
}
