package versions

import (
	"errors"
	"testing"
)

func TestCheckJSON(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		text           string
		refused, newer bool
	}{
		{`{"name":"a"}`, false, false},
		{`{"version":1}`, false, false},
		{`{"inner":{"version":9}}`, false, false},
		{`{"version":2`, false, false},
		{`[2]`, false, false},
		{`{"name":[{}],"version":2}`, true, true},
		{`{"version":"2"}`, true, false},
		{`{"version":0}`, true, false},
		{`{"version":-1}`, true, false},
		{`{"version":1.5}`, true, false},
		{`{"version":null}`, true, false},
	} {
		err := CheckJSON([]byte(tt.text), 1)
		if (err != nil) != tt.refused || errors.Is(err, ErrNewer) != tt.newer {
			t.Errorf("%s: got %v, want refused %t, newer %t", tt.text, err, tt.refused, tt.newer)
		}
	}
}
