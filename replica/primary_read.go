package replica

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Nothing is saved after a read.  So with [Options].Atomic, snapshots before and after a read show whether it has changed
// the state.  That can cost far more than the read, so after a method's first reads only samples are checked.

const (
	firstReads = 8  // number of a method's reads that are always checked
	checkShare = 20 // a method is checked again when its reads have taken this many times as long as its last check

	// confirmTime bounds the search for a sign that snapshots differ by themselves.
	confirmTime = time.Second
)

// readChecks decides which reads are checked.  primary.lock guards it.
type readChecks struct {
	methods map[string]*readRecord
	lastEnd time.Time // of the previous read
	isOff   bool      // equal states may give different snapshots
}

// readRecord is what the checks know about one method.
type readRecord struct {
	checks    int
	debt      time.Duration // the time that reads must take until the next check
	hasFailed bool          // it has changed the state, so all its reads are checked
}

// next returns the record of a method if its next read should be checked, or else nil.
func (c *readChecks) next(method string) *readRecord {
	r := c.methods[method]
	if r == nil {
		r = new(readRecord)
		c.methods[method] = r
	}
	if !c.isOff && (r.checks < firstReads || r.debt <= 0 || r.hasFailed) {
		return r
	}
	return nil
}

// end notes that a read has ended.  Reads wait side by side, so only the time since the end of the previous one counts.
func (c *readChecks) end(method string, arrived time.Time) {
	now := time.Now()
	c.methods[method].debt -= min(now.Sub(arrived), now.Sub(c.lastEnd))
	c.lastEnd = now
}

// readAtomically calls f.  If it finds that f has changed the state, it drops the change and fails.
func (p *primary) readAtomically(ctx context.Context, method string, arrived time.Time, f func() (any, error)) (result any, err error) {
	defer p.reads.end(method, arrived)
	record := p.reads.next(method)
	if record == nil {
		return f()
	}
	began := time.Now()
	before, err := p.state.snapshotObject()
	if err != nil {
		return f()
	}
	before = bytes.Clone(before) // Snapshot may reuse its buffer.
	cost := time.Since(began)
	defer func() { // f may panic.
		began := time.Now()
		after, _ := p.state.snapshotObject()
		isSame := p.state.mayBeSame(before, after)
		record.checks++
		record.debt = (cost + time.Since(began)) * (checkShare + 1) // The check itself counts as time of this read.
		if isSame || !p.dropChange(ctx, record, before, bytes.Clone(after)) {
			return
		}
		result, err = nil, python.RuntimeError.New(`%s() is declared ReadOnly, but has changed the state, so that change was dropped: `+
			`remove the method from ReadOnly, or leave what it changes out of the state`, method)
		if !record.hasFailed {
			p.logger.Error("a read-only method has changed the state", slog.String("method", method))
		}
		record.hasFailed = true
	}()
	return f()
}

// dropChange restores the state from before a read, unless the snapshots may differ for another reason than a change.
// after is nil if the read has left a state that cannot be saved.
func (p *primary) dropChange(ctx context.Context, record *readRecord, before, after []byte) (isDropped bool) {
	s := p.state
	if !record.hasFailed && s.varies(after, confirmTime) {
		p.stopCheckingReads()
		return false
	}
	if s.undo == nil {
		s.keepForUndo(before)
	}
	err := s.restoreObject(before)
	if err == nil && !record.hasFailed && after != nil {
		// A snapshot may have a part that changes seldom and that no Restore sets back, such as the date.
		if again, _ := s.snapshotObject(); !s.mayBeSame(before, again) {
			p.stopCheckingReads()
			if err = s.restoreObject(after); err == nil {
				return false
			}
		}
	}
	if err != nil {
		s.spoiled = fmt.Errorf("cannot undo the change of a read: %w", err)
		_ = p.save(ctx) // With saveEvery, there may be acknowledged calls.
		_ = p.giveUp(s.spoiled)
	}
	return true
}

func (p *primary) stopCheckingReads() {
	p.reads.isOff = true
	p.logger.Warn("read-only methods are not checked, because Snapshot is not deterministic or Restore does not reproduce it")
}

// mayBeSame reports whether two snapshots may be those of one state.  b is nil if there is none.
func (s *state) mayBeSame(a, b []byte) bool {
	_, isSorted := s.object.(jsonObject) // A program's own Snapshot may write a map in any order.
	if bytes.Equal(a, b) || !isSorted && isPermutation(a, b) {
		return true
	}
	valueA, okA := parseExactly(a)
	valueB, okB := parseExactly(b)
	return okA && okB && isSameValue(valueA, valueB)
}

// parseExactly decodes JSON without rounding its numbers.
func parseExactly(text []byte) (value any, ok bool) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	ok = json.Valid(text) && d.Decode(&value) == nil
	return value, ok
}

// isSameValue compares JSON values.  An empty one may take the place of null, since a read may allocate what was nil.
func isSameValue(before, after any) bool {
	switch after := after.(type) {
	case []any:
		items, isList := before.([]any)
		return (isList || before == nil) && slices.EqualFunc(items, after, isSameValue)
	case map[string]any:
		members, isObject := before.(map[string]any)
		if before == nil {
			return isEmptyValue(after)
		}
		return isObject && maps.EqualFunc(members, after, isSameValue)
	}
	return before == after
}

// isEmptyValue reports whether a JSON value is zero or empty, or an object of such values.
func isEmptyValue(value any) bool {
	switch value := value.(type) {
	case []any:
		return len(value) == 0
	case map[string]any:
		for _, member := range value {
			if !isEmptyValue(member) {
				return false
			}
		}
		return true
	}
	return value == nil || value == false || value == "" || value == json.Number("0")
}
