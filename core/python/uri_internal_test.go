package python

import "testing"

// The short road of ParseURI takes only what the long one reads in the same way.
func FuzzUsualURI(f *testing.F) {
	for _, s := range []string{
		"PYRO:obj@host:9090", "PYRO:o@h:1", "PYRO:obj@host:65535", "PYRO:obj@host:65536", "PYRO:obj@host:009090", "PYRO:obj@host:0",
		"PYRO:a@b@host:1", "PYRO:@a@host:1", "PYRO:a:b@host:1", "PYRO:obj@[::1]:1", "PYRO:obj@./u:1", "PYRO:object@:1", "PYRO:obj@a:b:1",
		"PYRO:an obj@host:1", "PYRO:obj@ho\nst:1", "PYRO:obj\x7f@host:1", "PYRO:obj\u00a0@host:1", "PYRO:object:1", "PYRO:", "", "pyro:obj@host:1",
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		got, gotErr := ParseURI(s)
		if want, err := parseAny(s); got != want || (gotErr == nil) != (err == nil) {
			t.Errorf("%q: got %#v and %v, want %#v and %v", s, got, gotErr, want, err)
		}
	})
}
