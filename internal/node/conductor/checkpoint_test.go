package conductor

import (
	"bytes"
	"slices"
	"testing"
)

func TestCheckpointRoundTrip(t *testing.T) {
	t.Parallel()
	keyed := newResults()
	keyed.record(testKey(1, 1, 1), bytes.Repeat([]byte("r"), maxRecordBytes+7))
	for name, row := range map[string]struct {
		results *results
		kind    recordKind
	}{
		"no table":       {nil, recordState},
		"an empty table": {newResults(), recordState},
		"a large table":  {keyed, recordKeyedState},
	} {
		state := &savedState{through: 9, state: plainState(bytes.Repeat([]byte("state"), maxRecordBytes/3)), results: row.results}
		records := slices.Collect(state.records())
		abandoned := slices.Collect((&savedState{through: 9, state: make(plainState, 2*maxRecordBytes+1)}).records())
		// Before it come the end of a checkpoint that was dropped, and one that is too old.
		log := slices.Concat(records[1:], slices.Collect((&savedState{through: 4, state: plainState("old")}).records()), records[:1], abandoned[:2], records[1:])
		var reader stateReader
		for i, record := range log {
			got, err := reader.add(record, 5)
			if err != nil || (got != nil) != (i == len(log)-1) {
				t.Fatalf("%s: record %d of %d: got a checkpoint: %v, %v", name, i+1, len(log), got != nil, err)
			}
			if got != nil && (got.through != 9 || !bytes.Equal(got.state.encode(), state.state.encode()) || !bytes.Equal(slices.Concat(got.results.clone().encode()...), slices.Concat(row.results.clone().encode()...))) {
				t.Errorf("%s: the checkpoint has changed", name)
			}
		}
		if kind := recordKind(records[0][0]); kind != row.kind {
			t.Errorf("%s: records of kind %d, want %d", name, kind, row.kind)
		}
	}
}
