package fsm

import "strconv"

// A segment that was written under a larger size limit, or under none, may hold nearly all events, so
// dropping it could empty the topic.  From format 9 on, such segments are marked when the limit is
// lowered.  The mark is a document, like those of groups, and stays until its topic is removed.
const (
	sparingFormat = 9 // Stored data: logs of a lower format have dropped such segments.
	// sparedPrefix is followed by [Topic].Created.  The text is the last offset of the marked segments.
	sparedPrefix = "spared-segments/"
)

func sparedMark(topic *Topic) string { return sparedPrefix + strconv.FormatUint(topic.Created, 10) }

// markSpared marks the segments that are too large for the size limit that a topic is about to get.
func (t topicTxn) markSpared(topic *Topic, limit uint64) {
	isLowered := limit > 0 && (topic.Limits.Bytes == 0 || limit < topic.Limits.Bytes)
	if t.format < sparingFormat || !isLowered {
		return
	}
	var last uint64
	for _, s := range topic.segments.all() {
		if s.Bytes > limit/segmentShare {
			last = s.Last
		}
	}
	if last > 0 {
		t.mark(sparedMark(topic), strconv.FormatUint(last, 10))
	}
}

// forgetSpared removes the mark of a topic, if it has one.
func (t topicTxn) forgetSpared(topic *Topic) {
	if t.format >= sparingFormat {
		t.documents = t.documents.remove(sparedMark(topic))
	}
}

// spares reports whether the oldest segment must stay although the topic exceeds its size limit.
func (t topicTxn) spares(topic *Topic, oldest *Segment) bool {
	limit := topic.Limits.Bytes
	othersSuffice := topic.Bytes-oldest.Bytes >= limit-limit/segmentShare
	if t.format < sparingFormat || othersSuffice {
		return false
	}
	mark, isMarked := t.documents.get(sparedMark(topic))
	if !isMarked {
		return false
	}
	last, err := strconv.ParseUint(mark.Text, 10, 64)
	return err == nil && oldest.First <= last
}
