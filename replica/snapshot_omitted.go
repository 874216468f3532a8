package replica

import (
	"bytes"
	"cmp"
	"encoding/json"
	"log/slog"
	"reflect"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/authorship"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/jsonstate"
)

// checkOmittedFields returns an error if the object's own snapshot is the plain JSON of the object or of one of its fields,
// and that leaves fields out.  [state.verify] cannot notice this, because both snapshots that it compares lack those fields.
// It only warns of the fields of a library's type that need not hold data.
func (s *state) checkOmittedFields() error {
	if _, isJSON := s.object.(jsonObject); isJSON { // asObject has checked it.
		return nil
	}
	foreign, err := jsonstate.CheckOmissions(reflect.TypeOf(s.object), "")
	if isComplete := err == nil && len(foreign) == 0; isComplete || !s.savesPlainJSON() || s.savesMoreOfSample() {
		foreign, err = s.checkSavedField()
	}
	if err == nil && len(foreign) > 0 {
		s.logger.Warn("Snapshot returns JSON that leaves out unexported fields of other modules or of generated code. "+
			"If they hold state, a restart loses it, so wrap their types in ones with MarshalJSON and UnmarshalJSON",
			slog.String("fields", strings.Join(foreign, ", ")))
	}
	return err
}

// checkSavedField returns what the snapshot leaves out if it is the JSON of one field.
func (s *state) checkSavedField() (foreign []string, err error) {
	t := reflect.TypeOf(s.object)
	if t.Kind() != reflect.Pointer || t.Elem().Kind() != reflect.Struct || !json.Valid(s.initial) {
		return nil, nil
	}
	// The fields of the object itself must not be read, because other goroutines may be using those that hold no state.
	fields := slices.DeleteFunc(reflect.VisibleFields(t.Elem()), isHandle)
	isSuspect := func(f reflect.StructField) bool {
		foreign, err := omissionsOf(f)
		return (err != nil || len(foreign) > 0) && mayBeJSONOf(f.Type, s.initial)
	}
	if !slices.ContainsFunc(fields, isSuspect) {
		return nil, nil
	}
	// Empty fields look alike, and so does a Snapshot that copies them into other types.
	sample, ok := s.inBlank(func(blank *state) ([]byte, error) {
		jsonstate.FillSample(blank.object)
		sample, err := blank.snapshotObject()
		fields = fieldsWithJSON(blank.object, fields, sample)
		return sample, err
	})
	isEmpty := slices.Contains([]string{"null", "{}", "[]"}, string(bytes.TrimSpace(sample))) // The state is in what a sample lacks.
	if !ok || isEmpty {
		return nil, nil
	}
	var first error
	for _, f := range fields {
		if foreign, err = omissionsOf(f); err == nil {
			return foreign, nil // The snapshot may be that of this field, even if another looks the same.
		}
		first = cmp.Or(first, err)
	}
	return nil, first
}

func omissionsOf(f reflect.StructField) (foreign []string, err error) {
	return jsonstate.CheckOmissions(reflect.PointerTo(f.Type), f.Name)
}

// isHandle reports whether a field is tagged as holding no state, or has a type that the program does not declare.
func isHandle(f reflect.StructField) bool {
	t := f.Type
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return f.Tag.Get("json") == "-" || t.Kind() == reflect.Interface || authorship.IsForeign(t)
}

// mayBeJSONOf reports whether a snapshot is the JSON of some value of type t.
func mayBeJSONOf(t reflect.Type, snapshot []byte) bool {
	defer func() { _ = recover() }() // The program may never call the UnmarshalJSON of a field.
	value := reflect.New(t).Interface()
	return json.Unmarshal(snapshot, value) == nil && isSameJSON(snapshot, plainJSON(value))
}

// fieldsWithJSON returns those fields of an object whose JSON is the snapshot.
func fieldsWithJSON(object Object, fields []reflect.StructField, snapshot []byte) (found []reflect.StructField) {
	for _, f := range fields {
		if pointer := jsonstate.FieldPointer(object, f.Index); pointer != nil && isSameJSON(snapshot, plainJSON(pointer)) {
			found = append(found, f)
		}
	}
	return found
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
func plainJSON(object any) []byte {
	// The program may never call the MarshalJSON of a field, so a panic in it must not stop the replica.
	defer func() { _ = recover() }()
	plain, _ := json.Marshal(object)
	return plain
}
