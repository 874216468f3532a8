package loadtest

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

func scenarioOf(t *testing.T, text string) (Settings, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "scenario.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	s := Defaults()
	err := s.ReadScenario(path)
	return s, err
}

func TestScenarioSpellings(t *testing.T) {
	t.Parallel()
	for text, clean := range map[string]string{
		`callers: "2"`:                         "callers: 2",
		"Callers: 010":                         "callers: 10",
		"seed: '7'":                            "seed: 7",
		"warmup: 0":                            "warmup: 0s",
		"duration: 1d":                         "duration: 24h",
		"via_router: 'yes'":                    "via-router: true",
		"contract: Once":                       "contract: once",
		"ns: a:1, b:2":                         "ns: ['a:1', 'b:2']",
		"fault: kill:node@1s,every=2s":         "fault: ['kill:node@1s,every=2s']",
		"<<: {callers: 2, seed: 1}\nseed: 3":   "callers: 2\nseed: 3",
		"drain: &d 3s\nsettle: *d\ncallers:\n": "drain: 3s\nsettle: 3s",
	} {
		got, err := scenarioOf(t, text)
		want, cleanErr := scenarioOf(t, clean)
		if err != nil || cleanErr != nil || !reflect.DeepEqual(got, want) || reflect.DeepEqual(got, Defaults()) {
			t.Errorf("%q: got %+v, %v; want %+v, %v", text, got, err, want, cleanErr)
		}
	}
	if _, err := scenarioOf(t, "\ncallers: 2.7"); err == nil || !strings.Contains(err.Error(), `line 2: callers is "2.7": want a whole number`) {
		t.Errorf("a fraction of callers: got %v", err)
	}
}

func TestUnitsInsideSettings(t *testing.T) {
	t.Parallel()
	s := Defaults()
	s.Spawn, s.Work, s.Rate, s.SLO, s.Fault = "nodes=3", "echo:1Ki", "1:1d", "p99<1 sec", []string{"kill:replica@0.5d"}
	c, err := s.Config(asText)
	if err != nil || c.works[0].Size != 1024 || c.Length().Hours() != 24 {
		t.Errorf("got %+v, %v", c, err)
	}
}
