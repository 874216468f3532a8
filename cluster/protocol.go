package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pyro-cluster/pyro-cluster/cluster/internal/segments"
	"github.com/pyro-cluster/pyro-cluster/cluster/internal/transport"
)

// The kinds of requests between nodes.  The numbers are part of the node protocol, and never
// change.  Requests share one multiplexed connection for each pair of nodes and direction; only the
// leader's read-index requests, messages, copies of segments and each further [lane] of commands
// have their own.  DESIGN.md says why core does not carry them.
const (
	requestStatus    transport.RequestKind = 1
	requestPromise   transport.RequestKind = 2
	requestRefuse    transport.RequestKind = 3
	requestJoin      transport.RequestKind = 4
	requestApply     transport.RequestKind = 5
	requestReadIndex transport.RequestKind = 6
	requestTerm      transport.RequestKind = transport.Ping
	requestTransfer  transport.RequestKind = 8
	requestRemove    transport.RequestKind = 9
	requestAnnounce  transport.RequestKind = 10
	requestMessage   transport.RequestKind = 11
	requestProgress  transport.RequestKind = 12
	requestLead      transport.RequestKind = 13
	// requestHealth asks a node whether it is ready, which leader it knows, and how far its state
	// is.  It is answered without a quorum.
	requestHealth transport.RequestKind = 14
	// requestReach asks a node to dial back to the address that the asking node advertises.  The
	// answer is empty if that node answered there, and else says what is wrong.
	requestReach transport.RequestKind = 15
	// requestMissing asks a voter whether it suspects the leader, too.
	requestMissing transport.RequestKind = 16
	// requestFormat has a [formatQuestion].
	requestFormat transport.RequestKind = 17
	requestRenew  transport.RequestKind = 18
	// requestEvents asks a node for a part of a segment.
	requestEvents transport.RequestKind = 19
	// requestWanted asks a node how many segments it lacks that another one may have.
	requestWanted transport.RequestKind = 20
	// requestVouched is a requestReadIndex or a requestRenew with a [voucher].
	requestVouched transport.RequestKind = 21
	// Kind 22 is reserved, because early releases sent it.

	// requestTimeLeft has the id of a lease.  The answer is its time left in nanoseconds.
	requestTimeLeft transport.RequestKind = 23
	// requestClock asks a node for its wall clock, in nanoseconds since 1970.
	requestClock transport.RequestKind = 24
	// requestStored has the index of an entry.  It fails unless the node stores all events up to there.
	requestStored transport.RequestKind = 25
	// requestBorrow asks a node to read events on behalf of a node whose disk is full.
	requestBorrow transport.RequestKind = 26
	// requestComplete is like requestStored, but a node whose disk is full succeeds too if it lacks nothing.
	requestComplete transport.RequestKind = 27
)

// code is the outcome of a request.
type code uint8

const codeOK code = 0

// codes maps errors to the wire and back.
var codes = []struct {
	code code
	err  error
}{
	{1, errNotRun},
	{2, ErrUnknownOutcome},
	{3, ErrNoLeader},
	{4, ErrWrongCluster},
	{5, ErrRemoved},
	{6, ErrUnknownNode},
	{7, ErrStopped},
	{codeOther, errAnswer},
	{9, segments.ErrRemoved},
	{10, segments.ErrMissing},
}

const codeOther code = 8

// errAnswer stands for any error of the answering node that codes does not list.  It is final.
var errAnswer = errors.New("cluster")

func codeOf(err error) code {
	if err == nil {
		return codeOK
	}
	for _, c := range codes {
		if errors.Is(err, c.err) {
			return c.code
		}
	}
	return codeOther
}

// answerError is an error of another node.  It matches its sentinel and has the other node's text.
type answerError struct {
	kind error
	text string
}

func (e *answerError) Error() string { return e.text }
func (e *answerError) Unwrap() error { return e.kind }

// errorOf is the [transport.ErrorDecoder] of this package.
func errorOf(c byte, text string) error {
	for _, known := range codes {
		if known.code == code(c) {
			return &answerError{known.err, text}
		}
	}
	return &answerError{errAnswer, fmt.Sprintf("cluster: answer of unknown code %d: %s", c, text)}
}

// requestServer returns a server that passes each request to handle.
func requestServer(timeout time.Duration, handle func(context.Context, transport.RequestKind, []byte) ([]byte, error)) transport.Server {
	return transport.Server{
		Timeout: timeout,
		Quick:   func(kind transport.RequestKind) bool { return kind == requestTerm || kind == requestStatus },
		Handle:  handle,
		Code:    func(err error) byte { return byte(codeOf(err)) },
	}
}
