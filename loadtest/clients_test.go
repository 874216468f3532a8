package loadtest

import (
	"strings"
	"testing"
)

func TestPythonClientsRefuseOnce(t *testing.T) {
	t.Parallel()
	s := Defaults()
	s.Target, s.Client, s.Contract = "PYRONAME:x", []string{clientGo, clientThreads}, contractOnce
	if _, err := s.Config(asText); err == nil || !strings.Contains(err.Error(), "--contract once works only with --client go") {
		t.Errorf("got %v, want a refusal", err)
	}
}

func TestPythonClientsTakeNoHedging(t *testing.T) {
	t.Parallel()
	s := Defaults()
	s.Target, s.Client, s.NoHedging = "PYRONAME:x", []string{clientGo, clientThreads}, true
	if _, err := s.Config(asText); err != nil {
		t.Error(err)
	}
}
