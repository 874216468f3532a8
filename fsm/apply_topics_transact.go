package fsm

import "slices"

// isTopicStep reports whether a KindTransactTopics can have commands of the kind.
func (k Kind) isTopicStep() bool { return k == KindAppend || k == KindAppendDelayed || k == KindAck }

// transactTopics runs a KindTransactTopics.  It checks all steps before it runs any, since the writes
// to the files of topics cannot be undone.
func (t topicTxn) transactTopics(c *Command) Result {
	for i := range c.Steps {
		if code := t.checkStep(&c.Steps[i]); code != OK {
			return Result{Code: code, Count: i}
		}
	}
	if node := t.FullNode(); node != "" {
		return Result{Code: DiskFull, Text: node}
	}
	for _, step := range c.Steps {
		step.Expect = 0 // checkStep has verified it, and earlier steps may have appended since
		if step.Kind == KindAck {
			t.acknowledge(&step)
		} else {
			t.append(&step, false) // the events are committed already, so the limits on delays must not refuse them
		}
	}
	return Result{Count: len(c.Steps)}
}

// checkStep returns the code with which a step refuses its transaction, or OK.
func (t topicTxn) checkStep(step *Command) Code {
	if step.Kind.Format() > t.format {
		return FormatNeeded
	}
	topic, ok := t.topics.get(step.Name)
	if !ok {
		return UnknownTopic
	}
	if step.Kind != KindAck {
		if step.Expect != 0 && step.Expect != topic.Last+1 {
			return ConditionFailed
		}
		return OK
	}
	cursor, ok := topic.cursors.get(step.Cursor.Name)
	if !ok {
		return UnknownCursor
	}
	if slices.ContainsFunc(step.Cursor.Acked, cursor.hasAckedAny) {
		return ConditionFailed
	}
	return OK
}

// hasAckedAny reports whether any event of the range was acknowledged.
func (c *Cursor) hasAckedAny(r Range) bool {
	overlaps := func(acked Range) bool { return acked.First <= r.Last && r.First <= acked.Last }
	return r.First < c.Next || slices.ContainsFunc(c.Acked, overlaps)
}
