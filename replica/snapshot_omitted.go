package replica

import (
	"encoding/json"
	"log/slog"
	"reflect"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/jsonext"
)

// warnOfOmittedFields warns if the snapshot is the object's plain JSON, and that leaves fields out.
// [state.verify] cannot notice this, because both snapshots that it compares lack those fields.
func (s *state) warnOfOmittedFields() {
	omitted := jsonext.OmittedFields(reflect.TypeOf(s.object))
	if len(omitted) == 0 || !s.savesPlainJSON() {
		return
	}
	s.logger.Warn("Snapshot returns the object's JSON, which leaves out fields, so a restart loses their values. "+
		`Export each under a name of its own, or tag it json:"-" if it holds no state`,
		slog.String("fields", strings.Join(omitted, ", ")))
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

// plainJSON returns the JSON of an object, or nil if it has none.
func plainJSON(object Object) []byte {
	// The program may never call the MarshalJSON of a field, so a panic in it must not stop the replica.
	defer func() { _ = recover() }()
	plain, _ := json.Marshal(object)
	return plain
}
