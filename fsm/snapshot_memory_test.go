package fsm

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"
)

// longText returns a text that is large enough for a needless copy to show.
func longText(i int) string { return fmt.Sprint(i, strings.Repeat("x", 500)) }

func manyTags(first int) (tags []string) {
	for i := range 30 {
		tags = append(tags, fmt.Sprint("a tag of the name: ", first+i))
	}
	return tags
}

// growths has for each kind of state the commands of one round that adds to it.  They find the lease
// "l", and the topic "t" with the cursors "0" to "3", whose letters go to the topic deadTopic.
var growths = map[string]func(i int, v *View) []Command{
	"names": func(i int, _ *View) []Command {
		return []Command{{Kind: KindRegister, Name: fmt.Sprint(i), URI: longText(i), Tags: manyTags(0)}}
	},
	"names that are registered again": func(i int, _ *View) []Command {
		return []Command{{Kind: KindRegister, Name: fmt.Sprint(i % 10), URI: fmt.Sprint(i), Tags: manyTags(0)}}
	},
	"removed names": func(i int, _ *View) []Command {
		return []Command{
			{Kind: KindRegister, Name: fmt.Sprint(i), URI: longText(i), Tags: manyTags(30 * i)},
			{Kind: KindRemove, Names: []string{fmt.Sprint(i - 500)}},
		}
	},
	"changed tags": func(i int, _ *View) []Command {
		return []Command{
			{Kind: KindRegister, Name: fmt.Sprint(i), URI: longText(i)},
			{Kind: KindSetTags, Name: fmt.Sprint(i), Tags: []string{"new"}},
		}
	},
	"groups": func(i int, _ *View) []Command {
		return []Command{
			{Kind: KindJoin, Name: fmt.Sprint(i), Member: Member{URI: longText(i)}},
			{Kind: KindSetTags, Name: fmt.Sprint(i), Tags: manyTags(30 * i)},
		}
	},
	"members by tag": func(i int, _ *View) []Command {
		return []Command{{Kind: KindRegister, Name: longText(-i), URI: longText(i), Tags: []string{fmt.Sprint("group:g", i/10)}}}
	},
	"verdicts": func(i int, v *View) []Command {
		g, ok := v.Group("g")
		if !ok {
			return []Command{{Kind: KindJoin, Name: "g", Member: Member{ID: "m", URI: longText(0)}}}
		}
		return []Command{{Kind: KindHealth, Verdicts: []Verdict{{"g", "m", g.Members[0].Joined, Health(i % 2), ""}}}}
	},
	"leases": func(i int, _ *View) []Command {
		lease := Lease{ID: fmt.Sprint("a lease with the number ", i), TTL: time.Hour}
		return []Command{
			{Kind: KindGrantLease, Lease: lease},
			{Kind: KindTransact, Lease: lease, Steps: []Command{{Kind: KindRegister, Name: fmt.Sprint(i), URI: "u"}}},
		}
	},
	"locks": func(i int, _ *View) []Command {
		return []Command{
			{Kind: KindLock, Name: fmt.Sprint(i), Lease: Lease{ID: "l"}, URI: longText(i)},
			{Kind: KindUnlock, Name: fmt.Sprint(i / 2), Lease: Lease{ID: "l"}},
		}
	},
	"nodes": func(i int, _ *View) []Command {
		node := Node{ID: fmt.Sprint(i), PyroAddress: longText(i)}
		return []Command{
			{Kind: KindPutNode, Node: node},
			{Kind: KindStartNode, Node: node, Incarnations: []uint64{1}},
			{Kind: KindDiskFull, Node: node},
		}
	},
	"sessions": func(i int, _ *View) []Command {
		return []Command{{Kind: KindNoop, Session: longText(i / 2), Sequence: uint64(i)}}
	},
	"subscribers": func(i int, _ *View) []Command {
		return []Command{{Kind: KindSubscribe, Subscriber: Subscriber{URI: longText(i), Patterns: manyTags(0)}}}
	},
	"documents": func(i int, _ *View) []Command {
		return []Command{{Kind: KindPutDocument, Name: fmt.Sprint(i), Settings: longText(i)}}
	},
	"topics": func(i int, _ *View) []Command {
		return []Command{
			{Kind: KindPutTopic, Name: fmt.Sprint(i)},
			{Kind: KindPutCursor, Name: fmt.Sprint(i), Cursor: &Cursor{Name: "c"}},
			{Kind: KindAppend, Name: fmt.Sprint(i), Events: make([]NewEvent, 1)},
		}
	},
	"ids of events": func(i int, _ *View) []Command {
		return []Command{{Kind: KindAppend, Name: "t", Events: []NewEvent{{ID: longText(i)}}}}
	},
	"delayed jobs": func(int, *View) []Command {
		return []Command{{Kind: KindAppendDelayed, Name: "t", Events: []NewEvent{{Delay: time.Hour}}}}
	},
	"requeued jobs": func(i int, v *View) []Command {
		number := uint64(i + 1)
		cursor := &Cursor{Name: "0", Dead: deadTopic}
		dead, _ := v.Topic(deadTopic)
		return []Command{
			{Kind: KindAppend, Name: "t", Events: make([]NewEvent, 1)},
			{Kind: KindBury, Name: "t", Cursor: cursor, Events: make([]NewEvent, 1), Letter: &Letter{Number: number}},
			{Kind: KindRequeue, Name: "t", Cursor: cursor, Number: dead.Created, Requeues: []Requeue{{Letter: number, Number: number}}},
		}
	},
}

var deadTopic = longText(0)

func grownState(t *testing.T, round func(i int, v *View) []Command) *State {
	s := New()
	apply(t, s,
		Command{Kind: KindSetFormat, Format: Format}, Command{Kind: KindGrantLease, Lease: Lease{ID: "l", TTL: time.Hour}},
		Command{Kind: KindPutTopic, Name: "t"}, Command{Kind: KindPutTopic, Name: deadTopic})
	for i := range 4 {
		apply(t, s, Command{Kind: KindPutCursor, Name: "t", Cursor: &Cursor{Name: fmt.Sprint(i), Dead: deadTopic}})
	}
	for i := range 1000 {
		for _, r := range apply(t, s, round(i, s.View())...) {
			if r.Code != OK {
				t.Fatalf("round %d: got %+v", i, r)
			}
		}
	}
	return s
}

// heapOf returns the view of the state that build returns, and the bytes that it keeps alive.
func heapOf(build func() *State) (*View, int64) {
	live := func() int64 {
		runtime.GC()
		runtime.GC() // pools are emptied only by the second collection
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before := live()
	v := build().View()
	return v, live() - before
}

// This test is not parallel, because it measures the heap of the process.
func TestSnapshotTakesAsMuchMemoryAsLog(t *testing.T) {
	for kind, round := range growths {
		t.Run(kind, func(t *testing.T) {
			applied, afterLog := heapOf(func() *State { return grownState(t, round) })
			loaded, afterSnapshot := heapOf(func() *State { return restore(t, persist(t, applied)) })
			t.Logf("%d KiB after the log, %d KiB after the snapshot", afterLog>>10, afterSnapshot>>10)
			if afterSnapshot > afterLog*5/4 {
				t.Error("the snapshot takes over a quarter more")
			}
			if string(persist(t, loaded)) != string(persist(t, applied)) {
				t.Error("the states differ")
			}
		})
	}
}
