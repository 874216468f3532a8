package server

import (
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

func TestPseudonyms(t *testing.T) {
	t.Parallel()
	registry := prometheus.NewRegistry()
	problems := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "pyro_problems"}, []string{"condition", "topic"})
	registry.MustRegister(problems)
	for _, topic := range []string{"", "other", "a", "b"} {
		problems.WithLabelValues("stuck", topic).Set(1)
	}
	topics := func(g prometheus.Gatherer) (values []string) {
		families, err := g.Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range families[0].Metric {
			if got := m.Label[0].GetValue(); got != "stuck" {
				t.Errorf("the condition became %q", got)
			}
			values = append(values, m.Label[1].GetValue())
		}
		return values
	}
	hidden := withPseudonyms(registry)
	got := topics(hidden)
	if len(got) != 4 || got[0] != "" || !strings.HasPrefix(got[1], "hidden-") || got[1] >= got[2] || got[3] != "other" {
		t.Errorf("got %q, want two sorted pseudonyms between the values that are no names", got)
	}
	if again := topics(hidden); !slices.Equal(again, got) {
		t.Errorf("second scrape: got %q, want %q", again, got)
	}
	if elsewhere := topics(withPseudonyms(registry)); slices.Equal(elsewhere, got) {
		t.Error("another node has the same pseudonyms, so they can be guessed")
	}
	if got, want := topics(registry), []string{"", "a", "b", "other"}; !slices.Equal(got, want) {
		t.Errorf("the registry itself: got %q, want %q", got, want)
	}
}
