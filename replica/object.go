package replica

import (
	"encoding/json"
	"fmt"
	"reflect"
)

// asObject returns a value with its own Snapshot and Restore, or else with those of the default JSON.
func asObject(value any) (Object, error) {
	if object, ok := value.(Object); ok {
		return object, nil
	}
	v := reflect.ValueOf(value)
	if v.Kind() != reflect.Pointer || v.IsNil() {
		return nil, fmt.Errorf("the object is a %T, want a pointer that is not nil", value)
	}
	return jsonObject{value}, nil
}

// jsonObject saves a value as its JSON.
type jsonObject struct{ value any }

func (o jsonObject) Snapshot() ([]byte, error) { return json.Marshal(o.value) }

func (o jsonObject) Restore(state []byte) error {
	for field, v := range reflect.ValueOf(o.value).Elem().Fields() {
		if field.IsExported() && field.Tag.Get("json") != "-" {
			v.SetZero()
		}
	}
	return json.Unmarshal(state, o.value)
}
