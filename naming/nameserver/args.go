package nameserver

import (
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Arguments are checked as Pyro's name server checks them: by truth value where it writes "if x",
// and with the exceptions that Python raises.

func typeError(format string, args ...any) error { return python.TypeError.New(format, args...) }

// nameArg parses an argument that must be a str.
func nameArg(what string, v any) (string, error) {
	s, ok := v.(string)
	if !ok {
		return "", typeError("%s must be a str", what)
	}
	return s, nil
}

// uriArg parses a URI, given as text or as an object.  Text is stored verbatim, as in Pyro.
func uriArg(v any) (string, error) {
	switch v := v.(type) {
	case python.URI:
		return v.String(), nil
	case string:
		if _, err := python.ParseURI(v); err != nil {
			return "", asPyroError(err)
		}
		return v, nil
	}
	return "", typeError("only URIs or strings can be registered")
}

// asPyroError gives a parse error the class that Pyro raises.
func asPyroError(err error) error {
	if isRemote(err) {
		return err
	}
	return python.PyroError.New("%v", err)
}

// searchArg parses the tags that yplookup searches for.  others counts the items that are not str,
// and so match nothing.
func searchArg(what string, v any) (tags []string, others int, err error) {
	if _, ok := v.(string); ok {
		return nil, 0, typeError("%s should not be a str, but another iterable (set, list, etc)", what)
	}
	items, err := python.Members(v)
	if err != nil {
		return nil, 0, err
	}
	for _, item := range items {
		if tag, ok := item.(string); ok {
			tags = append(tags, tag)
		} else {
			others++
		}
	}
	slices.Sort(tags)
	return slices.Compact(tags), others, nil
}

// optionalText parses a str or None.
func optionalText(what string, v any) (string, error) {
	if v == nil {
		return "", nil
	}
	return nameArg(what, v)
}

// maxWeight is large enough for any use, and small enough that sums cannot overflow.
const maxWeight = 1_000_000

func weightArg(v any) (int, error) {
	n, ok := v.(int64)
	if i, isInt := v.(int); isInt {
		n, ok = int64(i), true
	}
	if !ok {
		return 0, typeError("weight must be an int")
	}
	if n < 0 || n > maxWeight {
		return 0, python.ValueError.New("weight must be between 0 and %d", maxWeight)
	}
	return int(n), nil
}

// secondsArg parses a non-negative number of seconds.
func secondsArg(what string, v any) (time.Duration, error) {
	var d time.Duration
	if err := python.Convert(&d, v); err != nil {
		return 0, typeError("%s must be a number of seconds: %v", what, err)
	}
	if d < 0 {
		return 0, python.ValueError.New("%s is %v seconds", what, v)
	}
	return d, nil
}

const maxLeaseID = 64 // bytes

// leaseArg parses the id of a lease.
func leaseArg(v any) (string, error) {
	id, err := nameArg("lease", v)
	if err == nil {
		err = checkLeaseID(id)
	}
	return id, err
}

func checkLeaseID(id string) error {
	if id == "" || len(id) > maxLeaseID {
		return python.ValueError.New("the id of a lease has %d bytes, want from 1 to %d", len(id), maxLeaseID)
	}
	return nil
}

// optionalLease parses the id of a lease, or None.
func optionalLease(v any) (string, error) {
	if v == nil {
		return "", nil
	}
	return leaseArg(v)
}

// listArg parses a list or tuple.
func listArg(what string, v any) ([]any, error) {
	switch v := v.(type) {
	case []any:
		return v, nil
	case python.Tuple:
		return v, nil
	}
	return nil, typeError("%s must be a list, not %s", what, python.ClassName(v))
}

func prefixArg(v any) (string, error) {
	prefix, ok := v.(string)
	if !ok {
		return "", typeError("startswith first arg must be str or a tuple of str, not %s", python.ClassName(v))
	}
	return prefix, nil
}

func regexArg(v any) (pattern, error) {
	if err := python.CheckHashable(v); err != nil {
		return pattern{}, err
	}
	expr, ok := v.(string)
	if !ok {
		return pattern{}, typeError("first argument must be string or compiled pattern")
	}
	return compile(expr)
}
