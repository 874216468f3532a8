package python

import (
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"sync"
)

// Many structs have json tags already, and their authors expect those to name and hide fields on the
// wire too.  They only cause a warning.
//
// Stored data: durable events and logged calls hold structs under the names that ignore those tags.

var checkedFieldCache sync.Map // maps reflect.Type to []Field

// checkedFields is [Fields] for a struct that is being written or read as a dict.  The first call for a
// type warns of its json tags.  Fields cannot do that, because it also sees types that never travel by
// their fields, such as a served object or a [Marshaler].
func checkedFields(t reflect.Type) []Field {
	if fields, ok := checkedFieldCache.Load(t); ok {
		return fields.([]Field)
	}
	fields := Fields(t)
	_, wasChecked := checkedFieldCache.LoadOrStore(t, fields)
	if !wasChecked {
		warnOfJSONTags(t, fields)
	}
	return fields
}

func warnOfJSONTags(t reflect.Type, fields []Field) {
	var advice []string
	for _, f := range fields {
		// The embedded structs on the way to a field have tags too, which may hide or nest it.
		for depth := range f.Index {
			a := tagAdvice(t.FieldByIndex(f.Index[:depth+1]))
			if a != "" && !slices.Contains(advice, a) {
				advice = append(advice, a)
			}
		}
	}
	if len(advice) == 0 {
		return
	}
	// The tags are in the message, because the default logger would escape their quotes in an attribute.
	slog.Warn("Pyro ignores json tags: "+strings.Join(advice, "; "), slog.String("type", t.String()))
}

// tagAdvice suggests two pyro tags for a field: one with the effect of its json tag, and one that
// keeps the current behavior.  It returns "" if the field needs no tag.
func tagAdvice(f reflect.StructField) string {
	wireName := FieldName(f.Name)
	if f.Anonymous && isStruct(f.Type) {
		wireName = "" // its fields are items of the outer dict
	}
	_, hasPyroTag := f.Tag.Lookup("pyro")
	jsonTag := f.Tag.Get("json")
	jsonName, _, _ := strings.Cut(jsonTag, ",")
	switch {
	case hasPyroTag, jsonName == "", jsonName == wireName:
		return ""
	case jsonTag == "-":
		return fmt.Sprintf(`add pyro:"-" to %s to hide it, or pyro:%q to go on sending it`, f.Name, wireName)
	case jsonName == "-", !f.IsExported():
		// A pyro tag with the JSON name would omit the field, and not rename it.
		return fmt.Sprintf("%s cannot have its JSON name, so add pyro:%q to leave it as it is", f.Name, wireName)
	}
	return fmt.Sprintf("add pyro:%q to %s, or pyro:%q to leave it as it is", jsonName, f.Name, wireName)
}
