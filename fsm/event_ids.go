package fsm

import (
	"cmp"
	"iter"
	"slices"
	"strconv"
	"strings"
)

// These bounds are part of the state machine, like those of sessions.
const (
	maxLatestIDs = 1 << 18
	maxOlderIDs  = 1 << 17
	// olderIDsSlack is the room that is made at a time, because making room visits every topic.
	olderIDsSlack = 1 << 10

	olderIDsFormat = 10 // Stored data: logs of a lower format remember only the latest ids.
)

// eventIDs holds the idempotency keys of events.  It has the latest ones of all topics together, and
// older ones, for which the topics share the room equally.  The older ids keep a busy topic from pushing
// out those of a quiet one.  The latest ids keep many quiet topics from crowding out a busy one.
type eventIDs struct {
	byID tree[string, uint64] // event offsets, keyed by idKey
	last uint64               // the place of the newest id; places count up from 1

	latest     idQueue
	older      tree[string, idQueue] // keyed by idPrefix; no queue is empty
	olderCount int
}

// idQueue has idKeys by their places.
type idQueue = tree[uint64, string]

func idKey(topic uint64, id string) string { return strconv.FormatUint(topic, 36) + " " + id }

// idPrefix returns the part of an idKey that names the topic.
func idPrefix(key string) string { return key[:strings.IndexByte(key, ' ')+1] }

// rememberID records the id of a new event.
func (t topicTxn) rememberID(key string, number uint64) {
	x := &t.eventIDs
	x.last++
	x.put(x.last, key, number, t.format)
	if x.olderCount > maxOlderIDs {
		x.forgetRemovedTopics(t.topics)
		x.trimOlder(maxOlderIDs - olderIDsSlack)
	}
}

// put adds an id whose place is above all others.
func (x *eventIDs) put(place uint64, key string, number uint64, format uint8) {
	x.byID = x.byID.put(key, number)
	x.latest = x.latest.put(place, key)
	if x.latest.len() <= maxLatestIDs {
		return
	}
	place, key = x.latest.first()
	x.latest = x.latest.remove(place)
	if format < olderIDsFormat {
		x.byID = x.byID.remove(key)
		return
	}
	queue := x.olderQueue(idPrefix(key))
	x.older = x.older.put(idPrefix(key), queue.put(place, key))
	x.olderCount++
}

// olderQueue returns the older ids of a topic, with the present edit mark.
func (x *eventIDs) olderQueue(prefix string) idQueue {
	queue, _ := x.older.get(prefix)
	queue.edit = x.older.edit
	return queue
}

// cutOlder forgets all but the newest of a topic's older ids.
func (x *eventIDs) cutOlder(prefix string, kept int) {
	queue := x.olderQueue(prefix)
	for queue.len() > kept {
		place, key := queue.first()
		queue, x.byID = queue.remove(place), x.byID.remove(key)
		x.olderCount--
	}
	if queue.len() == 0 {
		x.older = x.older.remove(prefix)
	} else {
		x.older = x.older.put(prefix, queue)
	}
}

// olderSizes returns the number of older ids of each topic that has some.
func (x *eventIDs) olderSizes() []pair[string, int] {
	sizes := make([]pair[string, int], 0, x.older.len())
	for prefix, queue := range x.older.all() {
		sizes = append(sizes, pair[string, int]{prefix, queue.len()})
	}
	return sizes
}

// forgetRemovedTopics drops the older ids of the topics that no longer exist.
func (x *eventIDs) forgetRemovedTopics(topics tree[string, *Topic]) {
	existing := make([]string, 0, topics.len())
	for _, topic := range topics.all() {
		existing = append(existing, idKey(topic.Created, ""))
	}
	slices.Sort(existing)
	for _, size := range x.olderSizes() {
		if _, exists := slices.BinarySearch(existing, size.key); !exists {
			x.cutOlder(size.key, 0)
		}
	}
}

// trimOlder keeps at most room older ids.  Each topic gets an equal share, and what the small ones leave
// goes to the others.
func (x *eventIDs) trimOlder(room int) {
	sizes := x.olderSizes()
	slices.SortStableFunc(sizes, func(a, b pair[string, int]) int { return cmp.Compare(a.value, b.value) })
	for i, size := range sizes {
		kept := min(size.value, room/(len(sizes)-i))
		if kept < size.value {
			x.cutOlder(size.key, kept)
		}
		room -= kept
	}
}

// all yields the ids in the order of their places.
func (x *eventIDs) all() iter.Seq[eventIDRecord] {
	return func(yield func(eventIDRecord) bool) {
		older := make([]pair[uint64, string], 0, x.olderCount)
		for _, queue := range x.older.all() {
			for place, key := range queue.all() {
				older = append(older, pair[uint64, string]{place, key})
			}
		}
		slices.SortFunc(older, func(a, b pair[uint64, string]) int { return cmp.Compare(a.key, b.key) })
		visit := func(place uint64, key string) bool {
			number, _ := x.byID.get(key)
			return yield(eventIDRecord{place, number, key})
		}
		for _, id := range older {
			if !visit(id.key, id.value) {
				return
			}
		}
		x.latest.all()(visit)
	}
}

// edit sets the edit mark of all trees, see [tree].
func (x *eventIDs) edit(mark uint64) { x.byID.edit, x.latest.edit, x.older.edit = mark, mark, mark }
