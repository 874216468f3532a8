package introspect

import (
	"encoding/base64"
	"fmt"
	"math"
	"reflect"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// JSON converts a Python value to one that encodes as JSON: tuples and sets become lists, dict keys
// become strings, bytes become base64, and other types their usual text.
func JSON(v any) any {
	switch v := v.(type) {
	case float64:
		return jsonFloat(v)
	case complex128:
		return fmt.Sprint(v)
	case []byte:
		return base64.StdEncoding.EncodeToString(v)
	case python.Dict:
		m := make(map[string]any, len(v))
		for _, p := range v {
			m[fmt.Sprint(JSON(p.Key))] = JSON(p.Value)
		}
		return m
	case python.ClassDict:
		return withClass(v.Class, v.Attrs)
	case python.Date:
		return fmt.Sprintf("%04d-%02d-%02d", v.Year, v.Month, v.Day)
	case time.Time:
		return v.Format(time.RFC3339Nano)
	case python.URI:
		return v.String()
	case python.ProxyState:
		return v.URI.String()
	case *python.Exception:
		return withClass(string(v.Class), map[string]any{"args": v.Args})
	case map[string]any:
		m := make(map[string]any, len(v))
		for key, value := range v {
			m[key] = JSON(value)
		}
		return m
	}
	if r := reflect.ValueOf(v); r.Kind() == reflect.Slice { // []any, Tuple, Set, FrozenSet
		list := make([]any, r.Len())
		for i := range list {
			list[i] = JSON(r.Index(i).Interface())
		}
		return list
	}
	return v
}

func withClass(class string, attrs map[string]any) any {
	m := map[string]any{"__class__": class}
	for key, value := range attrs {
		m[key] = JSON(value)
	}
	return m
}

// jsonFloat returns a string for a number that JSON lacks, spelled as in the JSON of protobuf.
func jsonFloat(f float64) any {
	switch {
	case math.IsNaN(f):
		return "NaN"
	case math.IsInf(f, 1):
		return "Infinity"
	case math.IsInf(f, -1):
		return "-Infinity"
	}
	return f
}
