package conductor

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/varint"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/admission"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
)

const (
	// A request is retried when the leader changes, which is checked every leaderPoll.  The same
	// leader gets it again only after attemptTimeout, which doubles each time: the method may be
	// slow, and a read would run once more.
	leaderPoll       = 50 * time.Millisecond
	attemptTimeout   = 30 * time.Second
	contactThreshold = 500 * time.Millisecond // an attempt that lasts longer has reached a leader
	leaderTimeout    = 10 * time.Second       // how long a request is retried while there is no leader
)

// maxRequestBytes is the limit of [Cluster.Send].
const maxRequestBytes = 512 << 10

// leaderRequest is a request about a replicated object, from any node to the leader.
type leaderRequest struct {
	kind    requestKind
	object  string
	number  uint64 // id of an operation or of a chunked reply
	request []byte // payload; a Pyro message for requestRead and requestCall
	// created is [fsm.Topic].Created of the object that a client has called, or 0.  It is not sent.
	created uint64

	// For requestCall and requestRead, the following fields are encoded in place of number.
	deadline time.Time // the client's deadline; zero if the call must not be shed
	oneway   bool
}

// The number field of a call holds these flags in its low bits.  The higher bits hold the
// milliseconds until its deadline, or zero if it has none.
const (
	flagCurrent = 1 << iota // always set: without it, a leader of release 0.10 withholds statusNotReadOnly
	flagOneway
	flagBits = 8
)

func (q *leaderRequest) isCall() bool { return q.kind == requestCall || q.kind == requestRead }

type requestKind byte

const (
	requestRead     requestKind = 2  // run a read-only request on a member
	requestMetadata requestKind = 3  // return the object's core.Metadata as JSON
	requestStatus   requestKind = 4  // return its Status as JSON
	requestChunk    requestKind = 5  // return the next chunk of the reply whose id is the number
	requestCall     requestKind = 6  // run and commit a request with an idempotency key
	requestReach    requestKind = 7  // from the leader to a follower: connect to a member
	requestUpload   requestKind = 8  // offset and bytes of a part of the state or request whose id is the number
	requestGrant    requestKind = 9  // let a member publish to a topic
	requestUploaded requestKind = 10 // serve the uploaded request whose id is the number
)

// messagePrefix marks the messages of a [Service] among all messages between nodes.  It is as long
// as the random id with which the messages of the event brokers begin.
const messagePrefix = "pyro-conductor/1"

func (q *leaderRequest) append(b []byte) []byte {
	b = append(append(b, messagePrefix...), byte(q.kind))
	b = varint.AppendBytes(b, q.object)
	number := q.number
	if q.isCall() {
		number = flagCurrent
		if q.oneway {
			number |= flagOneway
		}
		if !q.deadline.IsZero() {
			number |= uint64(max(time.Until(q.deadline).Milliseconds(), 1)) << flagBits
		}
	}
	return append(varint.AppendUint(b, number), q.request...)
}

var errRequestTruncated = errors.New("conductor: question of another node is cut off")

func parseLeaderRequest(b []byte) (*leaderRequest, error) {
	r := varint.NewReader(b, errRequestTruncated)
	q := &leaderRequest{kind: requestKind(r.Byte()), object: string(r.Bytes()), number: r.Uint(), request: r.Rest()}
	if err := r.Err(); err != nil {
		return nil, err
	}
	if q.isCall() {
		q.oneway = q.number&flagOneway != 0
		if ms := q.number >> flagBits; ms > 0 {
			q.deadline = time.Now().Add(time.Duration(ms) * time.Millisecond)
		}
	}
	return q, nil
}

// A response to another node begins with a status byte.  After statusOK come the id and the total
// length of the reply, and its first chunk.
const (
	statusOK          = 0
	statusNotLeader   = 1
	statusClosed      = 2 // followed by the text of a ConnectionClosedError
	statusError       = 3 // followed by the text of a PyroError
	statusNotExecuted = 5 // followed by the text of a PyroError about a call that has not run
	statusOverloaded  = 6 // admission.ErrOverloaded
	statusNotReadOnly = 7 // errNotReadOnly
)

// errNotReadOnly answers requestRead if the member that would run it does not declare the method
// read-only, as after an upgrade.
var errNotReadOnly error = python.ConnectionClosedError.New("the method is no longer read-only: connect again")

// answer serves a request locally, or returns errNotLeading.
func (s *Service) answer(ctx context.Context, q *leaderRequest) ([]byte, error) {
	if q.kind == requestReach {
		return nil, s.answerReach(ctx, q.object)
	}
	c := s.supervisorOf(q.object)
	if c == nil {
		return nil, errFollower
	}
	answer, err := c.answer(ctx, q)
	if c.ctx.Err() != nil && err != nil {
		err = errNotLeading
	}
	return answer, err
}

// errRetryShed replaces [admission.ErrOverloaded] if an earlier attempt may have started.
var errRetryShed = python.ConnectionClosedError.New("the call was interrupted, and its retry cannot finish before its deadline")

// callLeader sends a request to the leader, and retries it if the leader changes.  All requests are
// safe to retry.
func (s *Service) callLeader(ctx context.Context, q *leaderRequest) ([]byte, error) {
	contact, attempt := time.Now(), attemptTimeout
	if q.kind == requestRead && !q.deadline.IsZero() {
		attempt = max(attempt, time.Until(q.deadline))
	}
	for mayHaveRun := false; ; mayHaveRun = true {
		// If the object was recreated, the number would refer to another client's call.
		if t, _ := s.cluster.LocalView().Topic(topicOf(q.object)); q.created != 0 && t.Created != q.created {
			return nil, python.ConnectionClosedError.New("the replicated object %s has ended", q.object)
		}
		began := time.Now()
		answer, err := s.answer(ctx, q)
		if errors.Is(err, errNotLeading) {
			mayHaveRun = mayHaveRun || err != errFollower
			answer, err = s.forwardToLeader(ctx, q, attempt)
		}
		if err == nil || time.Since(began) > contactThreshold {
			contact = time.Now()
			s.noteContact()
		}
		switch {
		case err == nil:
			return answer, nil
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case errors.Is(err, context.DeadlineExceeded): // the method is slow: a hung leader is replaced sooner
			attempt *= 2
		case mayHaveRun && err == admission.ErrOverloaded:
			return nil, errRetryShed
		case !errors.Is(err, errNotLeading):
			return nil, err
		case time.Since(contact) > leaderTimeout && !q.oneway, s.hasGivenUp():
			return nil, python.ConnectionClosedError.New("no leader")
		default:
			if !deadline.Sleep(ctx, pollInterval) {
				return nil, context.Cause(ctx)
			}
		}
	}
}

// forwardToLeader sends a request to the current leader, and returns errNotLeading if the leader
// changes meanwhile.
func (s *Service) forwardToLeader(ctx context.Context, q *leaderRequest, limit time.Duration) ([]byte, error) {
	address := s.cluster.LeaderAddress()
	if address == "" {
		return nil, errNotLeading
	}
	for _, n := range s.cluster.LocalView().Nodes() {
		if n.PyroAddress == address {
			ctx, cancel := context.WithTimeout(ctx, limit)
			defer cancel()
			ctx, abandon := context.WithCancelCause(ctx)
			defer abandon(nil)
			defer time.AfterFunc(leaderPoll, func() {
				for s.cluster.LeaderAddress() == address && deadline.Sleep(ctx, leaderPoll) {
				}
				abandon(errNotLeading)
			}).Stop()
			return s.callNode(ctx, n.ID, q)
		}
	}
	return nil, errNotLeading
}

// messageFunc is [cluster.Options].Message.
type messageFunc = func(ctx context.Context, from string, body []byte) ([]byte, error)

// Message returns a handler of messages between nodes.  It serves the requests of other nodes'
// services, and passes all other messages to others.
func (s *Service) Message(others messageFunc) messageFunc {
	return func(ctx context.Context, from string, body []byte) ([]byte, error) {
		if leaderRequest, ok := bytes.CutPrefix(body, []byte(messagePrefix)); ok {
			return s.message(ctx, leaderRequest)
		}
		return others(ctx, from, body)
	}
}

func (s *Service) message(ctx context.Context, body []byte) ([]byte, error) {
	q, err := parseLeaderRequest(body)
	if err == nil && q.kind == requestUploaded {
		q, err = s.uploadedRequest(q)
	}
	if err == errNotLeading {
		return []byte{statusNotLeader}, nil
	}
	if err != nil {
		return nil, err
	}
	if q.kind == requestChunk {
		rest, ok := s.chunked.rest(q.number, q.request)
		if !ok {
			return []byte{statusNotLeader}, nil
		}
		return append([]byte{statusOK}, rest...), nil
	}
	answer, err := s.answer(ctx, q)
	switch {
	case err == nil:
		id, first := s.chunked.keep(answer)
		return append(varint.AppendUint([]byte{statusOK}, id, uint64(len(answer))), first...), nil
	case errors.Is(err, errNotLeading), ctx.Err() != nil: // the other node retries if it still needs the reply
		return []byte{statusNotLeader}, nil
	case err == admission.ErrOverloaded:
		return []byte{statusOverloaded}, nil
	case err == errNotReadOnly:
		return []byte{statusNotReadOnly}, nil
	case core.OutcomeOf(err) == core.CallNotExecuted:
		return append([]byte{statusNotExecuted}, python.ExceptionOf(err).Text()...), nil
	case errors.Is(err, python.ConnectionClosedError):
		return append([]byte{statusClosed}, python.ExceptionOf(err).Text()...), nil
	}
	return append([]byte{statusError}, python.ExceptionOf(err).Text()...), nil
}

// callNode sends a request to another node, and fetches all chunks of the reply.
func (s *Service) callNode(ctx context.Context, node string, q *leaderRequest) ([]byte, error) {
	b, err := s.send(ctx, node, q)
	if err != nil {
		return nil, err
	}
	r := newReader(b)
	id, size, answer := r.Uint(), r.Uint(), r.Rest()
	if r.Err() != nil {
		return nil, fmt.Errorf("conductor: answer of node %s is cut off", node)
	}
	answer = slices.Grow(answer, max(int(min(size, maxMessageBytes))-len(answer), 0))
	for uint64(len(answer)) < size {
		rest, err := s.send(ctx, node, &leaderRequest{kind: requestChunk, number: id, request: varint.AppendUint(nil, uint64(len(answer)))})
		if err != nil {
			return nil, err
		}
		if len(rest) == 0 {
			return nil, fmt.Errorf("conductor: answer of node %s ends after %d of %d bytes", node, len(answer), size)
		}
		answer = append(answer, rest...)
	}
	return answer, nil
}

func (s *Service) send(ctx context.Context, node string, q *leaderRequest) ([]byte, error) {
	body := q.append(nil)
	if len(body) > maxRequestBytes {
		return s.sendInParts(ctx, node, q, body)
	}
	b, err := s.cluster.Send(ctx, node, body)
	switch {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case err != nil || len(b) == 0:
		return nil, errNotLeading // the node is unreachable
	}
	switch text := string(b[1:]); b[0] {
	case statusOK:
		return b[1:], nil
	case statusNotLeader:
		return nil, errNotLeading
	case statusOverloaded:
		return nil, admission.ErrOverloaded
	case statusNotReadOnly:
		return nil, errNotReadOnly
	case statusNotExecuted:
		return nil, notRun(python.PyroError.New("%s", text))
	case statusClosed:
		return nil, python.ConnectionClosedError.New("%s", text)
	default:
		return nil, python.PyroError.New("%s", text)
	}
}
