package expose

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// prepare applies [python.PrepareArgument] to the value of parameter i.  The method's types must be known.
func (m *Method) prepare(i int, value any) (any, error) {
	prepared, err := python.PrepareArgument(m.types[min(i, len(m.types)-1)], value)
	if err != nil {
		return nil, m.errArgument(i, err)
	}
	return prepared, nil
}

// decodeArgument decodes and prepares the next argument, which is for parameter i.
func (m *Method) decodeArgument(i int, args *Decoder) (any, error) {
	value, err := args.next(nil)
	if err != nil {
		return nil, python.ValueError.New("%v", err)
	}
	return m.prepare(i, value)
}

// prepareAll prepares the values that Bind has bound, and returns them in a new slice if need be.
func (m *Method) prepareAll(values []any) ([]any, error) {
	if len(m.types) == 0 {
		return values, nil
	}
	count := len(values)
	if m.Kwargs {
		count--
	}
	isCopy := false
	for i, value := range values[:count] {
		switch value.(type) {
		case bool, int64, float64, []byte:
			continue
		case string:
			if m.types[min(i, len(m.types)-1)].Kind() == reflect.String {
				continue
			}
		}
		prepared, err := m.prepare(i, value)
		if err != nil {
			return nil, err
		}
		if !isCopy { // The caller of Bind still owns its arguments.
			values, isCopy = slices.Clone(values), true
		}
		values[i] = prepared
	}
	return values, nil
}

// errArgument returns the TypeError for a value that does not fit parameter i.
func (m *Method) errArgument(i int, err error) error {
	what := fmt.Sprint(i + 1)
	if i < len(m.Params) && m.Params[i].Name != "" {
		what = "'" + m.Params[i].Name + "'"
	}
	return python.TypeError.New("%s() argument %s: %v", m.Name, what, err)
}

// takeTypes takes the types of the parameters from m.Like, if that is set.
func (m *Method) takeTypes() error {
	if m.Like == nil {
		return nil
	}
	fn := reflect.TypeOf(m.Like)
	if fn.Kind() != reflect.Func || fn.NumIn() == 0 {
		return fmt.Errorf("method %q: field Like is a %s, want a method expression", m.Name, fn)
	}
	types := parameterTypes(fn)
	want := len(m.Params)
	if m.Variadic || m.Kwargs { // A parameter of type ...any is both.
		want++
	}
	if len(types) != want {
		return fmt.Errorf("method %q: field Like has %d parameters, want %d", m.Name, len(types), want)
	}
	m.types = types
	return nil
}

// parameterTypes returns the types of a method's parameters after the receiver and the context.  For a
// variadic parameter it has the element type.
func parameterTypes(fn reflect.Type) []reflect.Type {
	types := slices.Collect(fn.Ins())[1:]
	if len(types) > 0 && types[0] == contextType {
		types = types[1:]
	}
	if last := len(types) - 1; fn.IsVariadic() {
		types[last] = types[last].Elem()
	}
	return types
}
