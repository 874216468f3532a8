package protocol

import (
	"cmp"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topicrules"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
)

// The attributes of an exception that carry the Code and the Number of an [fsm.Result], and the
// codes that no command returns.
const (
	CodeAttribute   = "code"
	NumberAttribute = "number"

	CodeOtherCluster = -1 // the reader expects another cluster id
	CodeOutOfRange   = -2 // the offset is beyond the end of the topic
	CodeOverloaded   = -3 // admission control has refused the call
	CodeOtherLimits  = -4 // the topic exists with other limits
)

// Refusal returns the exception for a command that the state machine rejected, or nil if it
// succeeded. Name is the topic.
func Refusal(name string, r fsm.Result) error {
	var text string
	switch r.Code {
	case fsm.OK:
		return nil
	case fsm.UnknownTopic:
		text = fmt.Sprintf("topic %s: it was not created, or is removed", topic.Quote(cmp.Or(r.Text, name)))
	case fsm.DelayTooLong:
		text = fmt.Sprintf("topic %s: %s", topic.Quote(name), topicrules.DelayTooLong(r.Text))
	case fsm.TooManyWaiting:
		text = fmt.Sprintf("topic %s: %s", topic.Quote(name), topicrules.TooManyDelayed(r.Text, fsm.MaxDelayed))
	case fsm.OtherCursor:
		text = fmt.Sprintf("topic %s: the job is from before a restore of the cluster, or from a subscription that was removed since", topic.Quote(name))
	case fsm.ConditionFailed:
		text = fmt.Sprintf("topic %s: its last event has the number %d", topic.Quote(name), r.Number)
	case fsm.DiskFull:
		text = fmt.Sprintf("topic %s: the disk of node %s is full: free some of it; \"pyro-cluster status\" says how", topic.Quote(name), r.Text)
	case fsm.UnknownCursor:
		text = fmt.Sprintf("topic %s: unknown subscription", topic.Quote(name))
	case fsm.Forgotten:
		text = fmt.Sprintf("topic %s: the call was answered before, and the answer is forgotten", topic.Quote(name))
	case fsm.FormatNeeded:
		text = "this needs the present version on all nodes: update them" + versions.EndHold
	default:
		text = fmt.Sprintf("topic %s: refused with code %d", topic.Quote(name), r.Code)
	}
	e := python.ValueError.New("%s", text)
	e.Attributes = map[string]any{CodeAttribute: int64(r.Code), NumberAttribute: int64(r.Number)}
	if r.Code == fsm.Forgotten {
		e.Attributes[errcode.Attribute] = string(errcode.KeyExpired)
	}
	return e
}

// Overloaded returns the exception with [CodeOverloaded]. It is a DaemonError because all released
// clients retry one that was not executed, and, unlike a CommunicationError, it leaves the
// connection open.
func Overloaded() error {
	e := python.DaemonError.New("overloaded: events arrive faster than the cluster commits them: nothing was published, try again later")
	e.Attributes = map[string]any{CodeAttribute: int64(CodeOverloaded)}
	return e
}

// CheckOffset rejects an offset beyond that of a topic's next event.
func CheckOffset(name string, offset, last uint64) error {
	if offset <= last+1 {
		return nil
	}
	return BeyondEnd(name, offset, last)
}

// BeyondEnd returns the exception with [CodeOutOfRange].
func BeyondEnd(name string, offset, last uint64) error {
	e := python.ValueError.New("topic %s: offset %d is beyond the end: the next event will have %d", topic.Quote(name), offset, last+1)
	e.Attributes = map[string]any{CodeAttribute: int64(CodeOutOfRange), NumberAttribute: int64(last)}
	return e
}
