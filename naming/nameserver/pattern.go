package nameserver

import (
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/re"
)

const maxMatchTime = 5 * time.Second

// pattern is a Python regular expression that filters names.
type pattern struct{ *re.Pattern }

// compile compiles a pattern.  Its error is the NamingError that Pyro's name server raises.
func compile(expr string) (pattern, error) {
	p, err := re.Compile(expr)
	if err != nil {
		return pattern{}, python.NamingError.New("invalid regex: %v", err)
	}
	return pattern{p}, nil
}

// filter returns the names that match.
func (p pattern) filter(names []string) ([]string, error) {
	match := p.timed()
	var found []string
	for _, name := range names {
		ok, err := match(name)
		if err != nil {
			return nil, err
		}
		if ok {
			found = append(found, name)
		}
	}
	return found, nil
}

// timed returns a matcher that fails once maxMatchTime has passed.
func (p pattern) timed() func(name string) (bool, error) {
	deadline, calls := time.Now().Add(maxMatchTime), 0
	return func(name string) (bool, error) {
		calls++
		if calls%256 == 0 && time.Now().After(deadline) {
			return false, python.NamingError.New("invalid regex: matching takes more than %v", maxMatchTime)
		}
		return p.Match(name), nil
	}
}
