package python

import (
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/authorship"
)

// Many structs have json tags already, and their authors expect those to name and hide fields on the
// wire too.  A struct for which that would be wrong is refused until it has pyro tags.
//
// Stored data: durable events and logged calls hold structs under the names that ignore json tags.
// So the tags cannot simply count, and the advice begins with the pyro tag that keeps those names.

var (
	tagVerdicts    sync.Map // maps reflect.Type to the error of checkTags, which may be nil
	toleratedTypes sync.Map // the set of types of which checkTagsOfValue has warned

	// foreignUnnamed is the set of unnamed struct types that were found in structs of other modules.
	// Reflection does not tell who has declared such a type.
	foreignUnnamed sync.Map
)

// checkTags returns an error if the json tags of struct type t hide or rename a field that has no
// pyro tag.  It is only for a struct that travels by its fields, unlike a served object or a
// [Marshaler].
func checkTags(t reflect.Type) error {
	verdict, ok := tagVerdicts.Load(t)
	if !ok {
		verdict = judgeTags(t)
		tagVerdicts.Store(t, verdict)
	}
	err, _ := verdict.(error)
	return err
}

// checkTagsOfValue is checkTags for a value that is being written or read.  In a logged call of a replica it
// only warns, because the replica would otherwise lose a change that an earlier release has acknowledged.
func checkTagsOfValue(t reflect.Type, isInLoggedCall func() bool) error {
	err := checkTags(t)
	if err == nil || !isInLoggedCall() {
		return err
	}
	if _, hasWarned := toleratedTypes.LoadOrStore(t, nil); !hasWarned {
		slog.Warn("only a call from a replica's log may use this type: " + err.Error())
	}
	return nil
}

func judgeTags(t reflect.Type) error {
	var refusals, warnings []string
	for _, f := range Fields(t) {
		// The embedded structs on the way to a field have tags too, which may hide or nest it.
		owner := t
		for _, i := range f.Index {
			field, isForeign := owner.Field(i), isForeignStruct(owner)
			if isForeign {
				noteForeign(field.Type)
			}

			advice := tagAdvice(field)
			switch {
			case advice == "":
			case !isForeign:
				refusals = appendNew(refusals, advice)
			case field.Tag.Get("json") == "-":
				const remedy = "; if you cannot change the module of %s, use a struct of your own in its place"
				refusals = appendNew(refusals, advice+fmt.Sprintf(remedy, owner))
			default:
				warnings = appendNew(warnings, advice)
			}
			owner = baseType(field.Type)
		}
	}

	if refusals != nil {
		return fmt.Errorf("%s has json tags, which Pyro ignores: %s. Stored events and running peers need the present names",
			t, strings.Join(refusals, "; "))
	}
	if warnings != nil {
		// The tags are in the message, because the default logger would escape their quotes in an attribute.
		slog.Warn("Pyro ignores json tags: "+strings.Join(warnings, "; "), slog.String("type", t.String()))
	}
	return nil
}

func appendNew(list []string, s string) []string {
	if slices.Contains(list, s) {
		return list
	}
	return append(list, s)
}

// isForeignStruct reports whether another module or protoc declares t, so that the program may be unable to add tags.
func isForeignStruct(t reflect.Type) bool {
	if t.Name() == "" {
		_, ok := foreignUnnamed.Load(t)
		return ok
	}
	return authorship.IsForeign(t)
}

// noteForeign records the unnamed struct that the type of a field of another module is, or contains.
func noteForeign(t reflect.Type) {
	seen := make(map[reflect.Type]bool) // A named type may be its own element.
	for hasElem(t) && !seen[t] {
		seen[t] = true
		t = t.Elem()
	}
	if t.Kind() == reflect.Struct && t.Name() == "" {
		foreignUnnamed.Store(t, nil)
		tagVerdicts.Delete(t)
	}
}

func hasElem(t reflect.Type) bool {
	k := t.Kind()
	return k == reflect.Pointer || k == reflect.Slice || k == reflect.Array || k == reflect.Map
}

// tagAdvice suggests two pyro tags for a field: one that keeps its present name, and one with the
// effect of its json tag.  It returns "" if the field needs no tag.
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
		return fmt.Sprintf(`add pyro:%q to %s to go on sending it, or pyro:"-" to hide it`, wireName, f.Name)
	case jsonName == "-", !f.IsExported():
		// A pyro tag with the JSON name would omit the field, and not rename it.
		return fmt.Sprintf("add pyro:%q to %s, which cannot have its JSON name", wireName, f.Name)
	}
	return fmt.Sprintf("add pyro:%q to %s to keep its present name, or pyro:%q to rename it", wireName, f.Name, jsonName)
}
