package loadtest

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/parse"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/yamlfile"
)

// ReadScenario merges a scenario file into s: settings that the file omits keep their values.  An
// unknown key is an error.  Values are spelled as for the flags.
func (s *Settings) ReadScenario(path string) error {
	root, err := yamlfile.Read(path)
	if err != nil {
		return err
	}
	if root == nil {
		return fmt.Errorf("%s: empty", path)
	}
	entries, err := yamlfile.Settings(root)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	var mistakes []string
	for _, e := range entries {
		if err := s.set(e); err != nil {
			mistakes = append(mistakes, fmt.Sprintf("line %d: %v", e.Line, err))
		}
	}
	if mistakes != nil {
		return fmt.Errorf("%s: %s", path, strings.Join(mistakes, "; "))
	}
	return nil
}

// field returns a pointer to the setting with this key, or nil.
func (s *Settings) field(key string) any {
	for field, value := range reflect.ValueOf(s).Elem().Fields() {
		if key != "-" && field.Tag.Get("yaml") == key {
			return value.Addr().Interface()
		}
	}
	return nil
}

func (s *Settings) set(e yamlfile.Entry) error {
	field := s.field(e.Name())
	if field == nil {
		return fmt.Errorf("field %s is not a setting", e.Key)
	}
	if list, isList := field.(*[]string); isList {
		items, ok := e.List()
		if !ok && !yamlfile.IsNull(e.Value) {
			return fmt.Errorf("%s: want a value, or a list of values", e.Key)
		}
		*list = items
		if list == &s.NS || list == &s.Baseline || list == &s.Client { // faults have commas of their own
			*list = parse.List(strings.Join(items, ","))
		}
		return nil
	}
	text, ok := e.Text()
	switch {
	case yamlfile.IsNull(e.Value):
		return nil
	case !ok:
		return fmt.Errorf("%s: want a single value", e.Key)
	case field == &s.Contract, field == &s.Serializer, field == &s.Pick:
		text = strings.ToLower(text)
	}
	if err := setValue(field, text); err != nil {
		return fmt.Errorf("%s is %q: %w", e.Key, text, err)
	}
	return nil
}

func setValue(field any, text string) (err error) {
	switch field := field.(type) {
	case *string:
		*field = text
	case *bool:
		*field, err = parse.Bool(text)
	case *time.Duration:
		*field, err = parse.Duration(text)
	case *uint64:
		*field, err = parse.Uint(text)
	case *int:
		var n int64
		n, err = parse.Int(text)
		*field = int(n)
	default:
		err = errors.New("a scenario cannot set it")
	}
	return err
}
