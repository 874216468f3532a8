package env

import (
	"errors"
	"fmt"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

func TestWithoutPackageNames(t *testing.T) {
	t.Parallel()
	for want, err := range map[string]error{
		"read reply h:1: closed":             errors.New("core: read reply h:1: core: closed"),
		"no answer from events: refused":     errors.New("no answer from events: refused"),
		"unknown name: cluster":              errors.New("naming: unknown name: cluster"),
		"call add: ValueError: events: none": fmt.Errorf("failover: call add: %w", python.ValueError.New("events: none")),
	} {
		if got := WithoutPackageNames(err); got.Error() != want || !errors.Is(got, err) {
			t.Errorf("%v: got %q, want %q", err, got, want)
		}
	}
}
