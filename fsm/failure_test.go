package fsm

import (
	"bytes"
	"slices"
	"testing"
	"time"
)

func TestFailures(t *testing.T) {
	t.Parallel()
	fail := func(failures ...Failure) Command {
		return Command{Kind: KindFailEvents, Name: "t", Cursor: &Cursor{Name: "c"}, Failures: failures}
	}
	ack := func(first, last uint64) Command {
		return Command{Kind: KindAck, Name: "t", Cursor: &Cursor{Name: "c", Acked: []Range{{first, last}}}}
	}
	purge := Command{Kind: KindPurge, Name: "t", Number: 3}
	timedOut, retried := Failure{Number: 2, Attempts: 2}, Failure{Number: 10, Attempts: 2, Retry: true, Delay: time.Minute}
	lateRetry := Failure{Number: 2, Attempts: 2, Retry: true}
	// Before each row the topic has twelve events, and the two failures above.
	for name, row := range map[string]struct {
		then []Command
		want []Failure
	}{
		"both are stored":       {nil, []Failure{timedOut, retried}},
		"a later attempt":       {[]Command{fail(Failure{Number: 10, Attempts: 3})}, []Failure{timedOut, {Number: 10, Attempts: 3}}},
		"an earlier attempt":    {[]Command{fail(Failure{Number: 2, Attempts: 1, Retry: true})}, []Failure{timedOut, retried}},
		"retry after a timeout": {[]Command{fail(lateRetry)}, []Failure{lateRetry, retried}},
		"timeout after a retry": {[]Command{fail(Failure{Number: 10, Attempts: 2})}, []Failure{timedOut, retried}},
		"beyond the end":        {[]Command{fail(Failure{Number: 13, Attempts: 1})}, []Failure{timedOut, retried}},
		"acknowledged":          {[]Command{ack(3, 10), fail(retried)}, []Failure{timedOut}},
		"dropped, then an ack":  {[]Command{purge, ack(4, 4)}, []Failure{retried}},
		"dropped, then a fail":  {[]Command{purge, fail(timedOut)}, []Failure{retried}},
		"cursor removed":        {[]Command{{Kind: KindRemoveCursor, Name: "t", Cursor: &Cursor{Name: "c"}}}, nil},
		"topic removed":         {[]Command{{Kind: KindRemoveTopics, Names: []string{"t"}}}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			commands := []Command{
				{Kind: KindSetFormat, Format: Format}, {Kind: KindPutTopic, Name: "t"}, {Kind: KindPutCursor, Name: "t", Cursor: &Cursor{Name: "c"}},
				{Kind: KindAppend, Name: "t", Events: make([]NewEvent, 12)}, fail(timedOut, retried),
			}
			s := New()
			if _, err := s.Apply(1, encode(t, append(commands, row.then...)...)); err != nil {
				t.Fatal(err)
			}
			var backup bytes.Buffer
			if err := s.View().Portable().Persist(&backup); err != nil {
				t.Fatal(err)
			}
			restored := New()
			if err := restored.Restore(&backup); err != nil {
				t.Fatal(err)
			}
			topic, _ := restored.View().Topic("t")
			cursor, _ := topic.Cursor("c")
			var got []Failure
			for f := range restored.View().Failures(&cursor, 0) {
				got = append(got, f)
			}
			if documents := slices.Collect(s.View().Documents("")); !slices.Equal(got, row.want) || len(documents) != len(got) {
				t.Errorf("got %v in %d documents, want %v", got, len(documents), row.want)
			}
		})
	}
}
