package fsm

import (
	"cmp"
	"testing"
)

func TestTransactTopics(t *testing.T) {
	t.Parallel()
	add := func(topic string, expect uint64) Command {
		return Command{Kind: KindAppend, Name: topic, Expect: expect, Events: []NewEvent{{Data: []byte("x")}}}
	}
	ack := func(cursor string, first, last uint64) Command {
		return Command{Kind: KindAck, Name: "from", Cursor: &Cursor{Name: cursor, Acked: []Range{{first, last}}}}
	}
	// Before each row, "from" has four events, of which the first and the last are acknowledged.
	for name, row := range map[string]struct {
		steps    []Command
		diskFull bool
		format   uint8
		want     Code
	}{
		"all steps run":        {steps: []Command{add("to", 1), ack("c", 2, 3), add("to", 1)}},
		"wrong offset":         {steps: []Command{add("to", 0), add("from", 4)}, want: ConditionFailed},
		"acknowledged before":  {steps: []Command{add("to", 0), ack("c", 1, 2)}, want: ConditionFailed},
		"acknowledged further": {steps: []Command{add("to", 0), ack("c", 2, 4)}, want: ConditionFailed},
		"missing topic":        {steps: []Command{ack("c", 2, 3), add("to", 0), add("none", 0)}, want: UnknownTopic},
		"missing cursor":       {steps: []Command{add("to", 0), ack("none", 2, 3)}, want: UnknownCursor},
		"full disk":            {steps: []Command{ack("c", 2, 3), add("to", 0)}, diskFull: true, want: DiskFull},
		"earlier format":       {steps: []Command{ack("c", 2, 3), add("to", 0)}, format: 6, want: FormatNeeded},
	} {
		t.Run(name, func(t *testing.T) {
			commands := []Command{
				{Kind: KindSetFormat, Format: cmp.Or(row.format, Format)}, {Kind: KindPutTopic, Name: "from"}, {Kind: KindPutTopic, Name: "to"},
				{Kind: KindPutCursor, Name: "from", Cursor: &Cursor{Name: "c"}},
				add("from", 0), add("from", 0), add("from", 0), add("from", 0), ack("c", 1, 1), ack("c", 4, 4),
			}
			if row.diskFull {
				commands = append(commands, Command{Kind: KindDiskFull, Node: Node{ID: "n"}})
			}
			s := New()
			results, err := s.Apply(1, encode(t, append(commands, Command{Kind: KindTransactTopics, Steps: row.steps})...))
			if err != nil {
				t.Fatal(err)
			}
			from, _ := s.View().Topic("from")
			to, _ := s.View().Topic("to")
			cursor, _ := from.Cursor("c")
			wantLast, wantNext := uint64(0), uint64(2)
			if row.want == OK {
				wantLast, wantNext = 2, 5
			}
			if code := results[len(results)-1].Code; code != row.want || to.Last != wantLast || cursor.Next != wantNext {
				t.Errorf("got code %d, %d events and the cursor at %d; want %d, %d and %d", code, to.Last, cursor.Next, row.want, wantLast, wantNext)
			}
		})
	}
}
