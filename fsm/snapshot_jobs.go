package fsm

// From version 12 on, a snapshot ends with these records for each topic, in the order of the topics:
//
//	schedule   of the topic: the number of its events, then each of them
//	           and for each cursor, in their order:
//	schedule   of the cursor
//	letters    the dead-letter topic, then the runs of the dead letters, then those of the requeued plain ones

type scheduledRecord struct {
	number uint64
	Scheduled
}

func codeScheduled(c coder, r *scheduledRecord) {
	c.fields(4)
	c.uint(&r.number)
	c.int(&r.Due)
	codeInt(c, &r.Attempts)
	codeOptional(c, &r.Letter, codeLetterPlace)
}

func codeLetterPlace(c coder, p *LetterPlace) {
	c.fields(3)
	c.str(&p.Topic)
	c.uint(&p.Created)
	c.uint(&p.Number)
}

func codeLetters(c coder, l *letters) {
	c.fields(2)
	c.str(&l.topic)
	c.uint(&l.created)
}

func (v *View) persistJobs(sw *snapshotWriter) {
	for _, t := range v.topics.all() {
		t.delays.persist(sw)
		for _, c := range t.cursors.all() {
			c.Schedule.persist(sw)
			sw.put(codeLetters, &c.letters)
			c.letters.dead.persist(sw)
			c.letters.plain.persist(sw)
		}
	}
}

func (s Schedule) persist(sw *snapshotWriter) {
	sw.put(codeCount, new(uint64(s.Len())))
	var r scheduledRecord // reused, since it escapes to the heap
	for r.number, r.Scheduled = range s.From(0) {
		sw.put(codeScheduled, &r)
	}
}

func (s offsetSet) persist(sw *snapshotWriter) {
	sw.put(codeCount, new(uint64(s.runs.len())))
	for last, first := range s.runs.all() {
		sw.put(codeRange, &Range{first, last})
	}
}

// jobs reads the records that were added in format 8.  It changes the topics and cursors in place, since
// nobody else has them yet.
func (sr *snapshotReader) jobs(v *View) {
	for _, t := range v.topics.all() {
		t.delays = sr.schedule()
		for _, c := range t.cursors.all() {
			c.Schedule = sr.schedule()
			sr.get(codeLetters, &c.letters)
			c.letters.dead = sr.offsetSet()
			c.letters.plain = sr.offsetSet()
		}
	}
}

func (sr *snapshotReader) schedule() Schedule {
	var count uint64
	sr.get(codeCount, &count)
	var r scheduledRecord
	return scheduleOf(sr.readTree(count, func() (uint64, Scheduled) {
		r = scheduledRecord{}
		sr.get(codeScheduled, &r)
		if r.Letter != nil {
			sr.share.text(&r.Letter.Topic)
		}
		return r.number, r.Scheduled
	}))
}

func (sr *snapshotReader) offsetSet() offsetSet {
	var count uint64
	sr.get(codeCount, &count)
	return offsetSet{sr.readTree(count, func() (last, first uint64) {
		var r Range
		sr.get(codeRange, &r)
		return r.Last, r.First
	})}
}
