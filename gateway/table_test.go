package gateway

import (
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

type tables struct{}

func (tables) Breaks() [][]string { return [][]string{{"12\r34", "a\nb"}, {}, {"c\r\nd\r\n"}} }

// Sparse returns dicts that have no key in common.
func (tables) Sparse(rows int) []map[string]int {
	list := make([]map[string]int, rows)
	for i := range list {
		list[i] = map[string]int{"user" + strconv.Itoa(i): i}
	}
	return list
}

func TestCSV(t *testing.T) {
	t.Parallel()
	w := newTestbed(t, Options{})
	uri, err := w.daemon.Register("tables", tables{}, expose.Options{Params: map[string][]string{"sparse": {"rows"}}})
	if err != nil {
		t.Fatal(err)
	}
	w.set("http.tables", uri)
	for _, tt := range []struct {
		name, call string
		status     int
		want       string
	}{
		{"line breaks stay", "breaks?", http.StatusOK, "\"12\r34\",\"a\nb\"\r\n\r\n\"c\r\nd\r\n\""},
		{"just within the limit", "sparse?rows=3161&", http.StatusOK, ",,3160"},
		{"above the limit", "sparse?rows=3162&", http.StatusInternalServerError, "10001406 cells, and the limit is 10000000"},
	} {
		status, body := w.get(t, "http.tables/"+tt.call+"$format=csv")
		if status != tt.status || !strings.Contains(body, tt.want) {
			t.Errorf("%s: got %d %.200q, want %d %q", tt.name, status, body, tt.status, tt.want)
		}
	}
}
