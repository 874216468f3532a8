package replica

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"
)

// A snapshot that differs after a Restore does not prove Restore wrong, since an encoding may
// normalize a value when it first loads it: JSON does so with invalid UTF-8, and with a large
// integer in an any.  Every replica loads the same snapshot, so a mistaken refusal would stop them
// all.  This file looks for evidence.

// blankTimeout bounds the wait for a zero object, which may block on a channel that it lacks.
const blankTimeout = 10 * time.Second

// findFault returns what is wrong with Restore, or "" if it may only have normalized values.  saved
// is the snapshot that the object has just restored, and got is its stable snapshot afterwards.
func (s *state) findFault(saved, got []byte) string {
	if path := droppedFromJSON(saved, got); path != "" {
		return "it drops " + path
	}
	if s.differsFromBlank(saved, got) {
		return "it gives another state in an empty object, so it keeps some of the old state"
	}
	second, err := s.reload(saved)
	if err != nil {
		return fmt.Sprintf("a second attempt fails: %v", err)
	}
	if !isPermutation(second, got) {
		return "it gives another state each time, so it keeps some of the old state"
	}
	return ""
}

// reload restores a snapshot, and returns the one that the object then gives.
func (s *state) reload(snapshot []byte) ([]byte, error) {
	if err := s.restoreObject(snapshot); err != nil {
		return nil, err
	}
	again, err := s.snapshotObject()
	return bytes.Clone(again), err // Snapshot may reuse its buffer
}

// differsFromBlank restores saved into a zero object, and reports whether the result differs from
// got.
func (s *state) differsFromBlank(saved, got []byte) bool {
	clean, ok := s.reloadInBlank(saved)
	if !ok || isPermutation(clean, got) {
		return false
	}
	if bytes.Equal(clean, saved) {
		return true
	}
	if cleanValue, gotValue, ok := parseBoth(clean, got); ok {
		return !reflect.DeepEqual(cleanValue, gotValue)
	}
	// The zero object lacks the real object's settings, which may affect the encoding.  So the
	// difference counts only if the zero object can reproduce got.
	echo, ok := s.reloadInBlank(got)
	return ok && bytes.Equal(echo, got)
}

// reloadInBlank is like reload, but uses a zero value of the object's type.
func (s *state) reloadInBlank(snapshot []byte) (again []byte, ok bool) {
	return s.inBlank(func(blank *state) ([]byte, error) { return blank.reload(snapshot) })
}

// inBlank returns the snapshot that take gets from a zero object.  It reports false if the type has
// no usable zero object.
func (s *state) inBlank(take func(blank *state) ([]byte, error)) (snapshot []byte, ok bool) {
	t := reflect.TypeOf(s.object)
	if t.Kind() != reflect.Pointer {
		return nil, false
	}
	blank := &state{object: reflect.New(t.Elem()).Interface().(Object)}
	result := make(chan []byte, 1)
	go func() {
		defer close(result)
		if taken, err := take(blank); err == nil {
			result <- taken
		}
	}()
	select {
	case snapshot, ok = <-result:
		return snapshot, ok
	case <-time.After(blankTimeout):
		return nil, false
	}
}

// parseBoth decodes two snapshots, which normalizes them.  It reports false unless both are JSON.
func parseBoth(a, b []byte) (valueA, valueB any, ok bool) {
	ok = json.Unmarshal(a, &valueA) == nil && json.Unmarshal(b, &valueB) == nil
	return valueA, valueB, ok
}

// isSameJSON reports whether two snapshots are spellings of one JSON value.
func isSameJSON(a, b []byte) bool {
	valueA, valueB, ok := parseBoth(a, b)
	return ok && reflect.DeepEqual(valueA, valueB)
}

// droppedFromJSON returns the path of a value that is in saved, and is missing or zero in got.  It
// returns "" if there is none, or if got has a new path, to which the value may have moved.
func droppedFromJSON(saved, got []byte) string {
	savedValue, gotValue, ok := parseBoth(saved, got)
	if !ok {
		return ""
	}
	missing, present := map[string]bool{}, map[string]bool{}
	collectPaths(missing, "state", savedValue)
	collectPaths(present, "state", gotValue)
	for path := range present {
		if !missing[path] {
			return ""
		}
		delete(missing, path)
	}
	if len(missing) == 0 {
		return ""
	}
	return slices.Min(slices.Collect(maps.Keys(missing)))
}

// collectPaths adds the paths of all strings, numbers and booleans that are not zero.  The elements
// of an array share a path, since normalized ones may sort differently.  That path has the array's
// length, so that elements which have become equal and were merged count as moved.
func collectPaths(paths map[string]bool, path string, value any) {
	switch value := value.(type) {
	case map[string]any:
		for key, element := range value {
			collectPaths(paths, fmt.Sprintf("%s[%q]", path, key), element)
		}
	case []any:
		path = fmt.Sprintf("%s[:%d]", path, len(value))
		for _, element := range value {
			collectPaths(paths, path, element)
		}
	default:
		if value != nil && value != false && value != "" && value != 0.0 {
			paths[path] = true
		}
	}
}
