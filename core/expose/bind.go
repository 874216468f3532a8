package expose

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Bind binds the positional and keyword arguments of a call to m's parameters, with the TypeErrors
// of CPython (ceval.c, initialize_locals; self is not counted).  If the Go types of the parameters
// are known, it also applies [python.PrepareArgument].  It does not change args, but may return it.
func (m *Method) Bind(args []any, kwargs map[string]any) ([]any, error) {
	values, err := m.bind(args, kwargs)
	if err != nil {
		return nil, err
	}
	return m.prepareAll(values)
}

func (m *Method) bind(args []any, kwargs map[string]any) ([]any, error) {
	if len(kwargs) == 0 && (len(args) == len(m.Params) || (len(args) > len(m.Params) && m.Variadic)) {
		if m.Kwargs {
			args = append(args[:len(args):len(args)], python.Kwargs{})
		}
		return args, nil
	}
	rest := python.Kwargs{}
	values := make([]any, len(m.Params), max(len(args), len(m.Params)))
	given := make([]bool, len(m.Params))
	for i := range copy(values, args) {
		given[i] = true
	}
	for _, name := range slices.Sorted(maps.Keys(kwargs)) {
		i := slices.IndexFunc(m.Params, func(p Param) bool { return p.Name == name && name != "" })
		switch {
		case i < 0 && m.Kwargs:
			rest[name] = kwargs[name]
			continue
		case i < 0:
			return nil, python.TypeError.New("%s() got an unexpected keyword argument '%s'", m.Name, name)
		case given[i]:
			return nil, python.TypeError.New("%s() got multiple values for argument '%s'", m.Name, name)
		}
		values[i], given[i] = kwargs[name], true
	}
	if len(args) > len(m.Params) {
		if !m.Variadic {
			return nil, m.errTooMany(len(args))
		}
		values = append(values, args[len(m.Params):]...)
	}
	if m.Kwargs {
		values = append(values, rest)
	}
	return values, m.fillDefaults(values, given)
}

func (m *Method) fillDefaults(values []any, given []bool) error {
	var missing []string
	for i, p := range m.Params {
		switch {
		case given[i]:
		case p.Optional:
			values[i] = p.Default
		default:
			missing = append(missing, "'"+m.paramName(i)+"'")
		}
	}
	if missing == nil {
		return nil
	}
	return python.TypeError.New("%s() missing %d required positional argument%s: %s", m.Name, len(missing), plural(len(missing)), pythonList(missing))
}

func (m *Method) paramName(i int) string {
	if m.Params[i].Name != "" {
		return m.Params[i].Name
	}
	return "arg" + strconv.Itoa(i+1)
}

func (m *Method) errTooMany(given int) error {
	required := len(m.Params)
	for required > 0 && m.Params[required-1].Optional {
		required--
	}
	takes := strconv.Itoa(len(m.Params))
	if required < len(m.Params) {
		takes = fmt.Sprintf("from %d to %d", required, len(m.Params))
	}
	were := "were"
	if given == 1 {
		were = "was"
	}
	return python.TypeError.New("%s() takes %s positional argument%s but %d %s given", m.Name, takes, plural(len(m.Params)), given, were)
}

func plural(n int) string {
	if n == 1 {
		return ""
	}
	return "s"
}

// pythonList joins names as CPython does: 'a', 'b', and 'c'.
func pythonList(names []string) string {
	switch n := len(names); n {
	case 1:
		return names[0]
	case 2:
		return names[0] + " and " + names[1]
	default:
		return strings.Join(names[:n-1], ", ") + ", and " + names[n-1]
	}
}
