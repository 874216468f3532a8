package fsm

import "testing"

// sizedTopic is a state with one topic, whose events have the same size.
type sizedTopic struct {
	t     *testing.T
	state *State
	data  []byte
}

// newSizedTopic returns a topic that has got its limit after 300 events.
func newSizedTopic(t *testing.T, format uint8, eventBytes int, limit uint64) sizedTopic {
	s := sizedTopic{t, New(), make([]byte, eventBytes)}
	apply(t, s.state, Command{Kind: KindSetFormat, Format: format}, Command{Kind: KindPutTopic, Name: "t"})
	for range 300 {
		s.publish()
	}
	apply(t, s.state, Command{Kind: KindPutTopic, Name: "t", Limits: Limits{Bytes: limit}})
	return s
}

func (s sizedTopic) publish() Topic {
	apply(s.t, s.state, Command{Kind: KindAppend, Name: "t", Events: []NewEvent{{Data: s.data}}})
	topic, _ := s.state.View().Topic("t")
	return topic
}

func TestNewSizeLimitKeepsWhatFits(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		eventBytes    int
		limit, excess uint64 // the excess may remain when the segments from before the limit are gone
	}{
		{20_000, 5 << 20, 0},
		{20_000, 1 << 20, 0},
		{60_000, 12 << 20, 0},
		{300, 50_000, minSegmentBytes},
	} {
		s := newSizedTopic(t, Format, tt.eventBytes, tt.limit)
		least := tt.limit - tt.limit/16 - uint64(tt.eventBytes)
		for range 600 {
			topic := s.publish()
			most := tt.limit + segmentBytes
			if topic.First > 300 {
				most = tt.limit + tt.excess
			}
			if isBelowOneSegment := tt.limit < minSegmentBytes; isBelowOneSegment && topic.First > 301 {
				least = 0 // the segments that are written under the limit are not spared
			}
			if topic.Bytes < least || topic.Bytes > most {
				t.Fatalf("%+v: got %d bytes after event %d, want %d to %d", tt, topic.Bytes, topic.Last, least, most)
			}
		}
		if first := s.publish().First; first <= 300 {
			t.Errorf("%+v: event %d is never dropped", tt, first)
		}
	}
}

// Nodes of release 0.7 apply the same entries, and must come to the same state.
func TestSizeLimitOfFormat8DropsWholeSegments(t *testing.T) {
	t.Parallel()
	if first := newSizedTopic(t, 8, 20_000, 5<<20).publish().First; first != 301 {
		t.Errorf("the first event is %d, want 301", first)
	}
}

func TestUnchangedSizeLimitHolds(t *testing.T) {
	t.Parallel()
	for limit, largeEvent := range map[uint64]int{100_000: 2000, 1 << 20: 300_000} {
		s := sizedTopic{t: t, state: New()}
		apply(t, s.state, Command{Kind: KindSetFormat, Format: Format})
		for i := range 1000 {
			s.data = make([]byte, 2000)
			if i%100 == 0 {
				s.data = make([]byte, largeEvent)
				apply(t, s.state, Command{Kind: KindPutTopic, Name: "t", Limits: Limits{Bytes: limit}})
			}
			if got := s.publish().Bytes; got > limit {
				t.Fatalf("got %d bytes, want at most %d", got, limit)
			}
		}
	}
}

func TestRemovedTopicLeavesNoMark(t *testing.T) {
	t.Parallel()
	s := newSizedTopic(t, Format, 300, 50_000)
	apply(t, s.state, Command{Kind: KindRemoveTopics, Names: []string{"t"}})
	for d := range s.state.View().Documents("") {
		t.Errorf("%s is left", d.Name)
	}
}
