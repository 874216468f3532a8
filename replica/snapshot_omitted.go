package replica

import (
	"encoding/json"
	"log/slog"
	"reflect"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/jsonstate"
)

// checkOmittedFields returns an error if the object's own snapshot is its plain JSON, and that leaves fields out.
// [state.verify] cannot notice this, because both snapshots that it compares lack those fields.
// It only warns of fields that the program cannot export.
func (s *state) checkOmittedFields() error {
	if _, isJSON := s.object.(jsonObject); isJSON { // asObject has checked it.
		return nil
	}
	omitted, foreign := jsonstate.OmittedFields(reflect.TypeOf(s.object))
	if len(omitted)+len(foreign) == 0 || !s.savesPlainJSON() || s.savesMoreOfSample() {
		return nil
	}
	if len(foreign) > 0 {
		s.logger.Warn("Snapshot returns the object's JSON, which leaves out unexported fields of other modules or of generated code. "+
			"If they hold state, a restart loses it, so wrap their types in ones with MarshalJSON and UnmarshalJSON",
			slog.String("fields", strings.Join(foreign, ", ")))
	}
	return jsonstate.OmissionError(omitted)
}

// savesPlainJSON reports whether the initial snapshot is what json.Marshal makes of the object.
func (s *state) savesPlainJSON() bool {
	if !json.Valid(s.initial) || !isSameJSON(s.initial, plainJSON(s.object)) {
		return false
	}
	empty := []byte("{}")
	t := reflect.TypeOf(s.object)
	isStruct := t.Kind() == reflect.Pointer && t.Elem().Kind() == reflect.Struct
	if !isStruct || !isSameJSON(s.initial, empty) {
		return true
	}
	// An object that rightly saves its unexported map also begins with "{}".  A zero object tells the two
	// apart, because its map is nil and gives "null".
	blank, ok := s.inBlank((*state).snapshotObject)
	return ok && isSameJSON(blank, empty)
}

// savesMoreOfSample reports whether the snapshot differs from the plain JSON once the fields have values.  While they
// are empty, a Snapshot that copies them into other types may look like the plain JSON.
func (s *state) savesMoreOfSample() bool {
	var plain []byte
	snapshot, ok := s.inBlank(func(blank *state) ([]byte, error) {
		jsonstate.FillSample(blank.object)
		plain = plainJSON(blank.object)
		return blank.snapshotObject()
	})
	return ok && !isSameJSON(snapshot, plain)
}

// plainJSON returns the JSON of an object, or nil if it has none.
func plainJSON(object Object) []byte {
	// The program may never call the MarshalJSON of a field, so a panic in it must not stop the replica.
	defer func() { _ = recover() }()
	plain, _ := json.Marshal(object)
	return plain
}
