package nameserver

import (
	"reflect"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/naming/internal/namingtest"
)

func TestNoLeader(t *testing.T) {
	t.Parallel()
	s := adminServant{&namingtest.Admin{NodeList: []NodeInfo{{ID: "1", Role: "voter"}}}}
	if got, err := s.leader(t.Context(), nil); got != nil || err != nil {
		t.Errorf("got %v, %v, want None", got, err)
	}
}

// Each field gets a value of its own, so a field that is added later is checked too.
func TestAllFieldsOfAConditionTravel(t *testing.T) {
	t.Parallel()
	for _, field := range reflect.VisibleFields(reflect.TypeFor[Condition]()) {
		var c Condition
		value := reflect.ValueOf(&c).Elem().FieldByIndex(field.Index)
		switch value.Kind() {
		case reflect.String:
			value.SetString("text")
		case reflect.Bool:
			value.SetBool(true)
		case reflect.Int:
			value.SetInt(7)
		default:
			t.Fatalf("%s: this test has no value of the type %v", field.Name, field.Type)
		}
		if got := conditionDict(c)[field.Tag.Get("pyro")]; got != value.Interface() {
			t.Errorf("%s: got %v, want %v", field.Name, got, value)
		}
	}
}
