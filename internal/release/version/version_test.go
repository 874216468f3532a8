package version_test

import (
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/release/version"
)

func TestVersion(t *testing.T) {
	t.Parallel()
	committed := time.Unix(1700000000, 0)
	for _, row := range []struct{ text, packages, chart string }{ // in the order in which dpkg and rpm have to sort them
		{"devel", "0~20231114221320", "0.0.0"},
		{"fedabd4", "0~20231114221320.fedabd4", "0.0.0+0.fedabd4"},
		{"fedabd4-dirty", "0~20231114221320.fedabd4.dirty", "0.0.0+0.fedabd4.dirty"},
		{"1.2.3.dev0", "1.2.3~dev0+20231114221320", "1.2.3-dev0"},
		{"v1.2.3-rc.1", "1.2.3~rc.1", "1.2.3-rc.1"},
		{"v1.2.3-rc.1-5-gabcdef0", "1.2.3~rc.1+5.abcdef0", "1.2.3-rc.1+5.abcdef0"},
		{"v1.2.3", "1.2.3", "1.2.3"},
		{"v1.2.3-dirty", "1.2.3+0.dirty", "1.2.3+0.dirty"},
		{"v1.2.3-5-gabcdef0", "1.2.3+5.abcdef0", "1.2.3+5.abcdef0"},
		{"v1.2.3-5-gabcdef0-dirty", "1.2.3+5.abcdef0.dirty", "1.2.3+5.abcdef0.dirty"},
		{"v1.2.3-12-gabcdef0", "1.2.3+12.abcdef0", "1.2.3+12.abcdef0"},
		{"1.2.4", "1.2.4", "1.2.4"},
	} {
		v, err := version.Parse(row.text)
		if got := v.Package(committed); got != row.packages || err != nil {
			t.Errorf("%s: got the package version %q, %v, want %q", row.text, got, err, row.packages)
		}
		if got := v.Chart(); got != row.chart {
			t.Errorf("%s: got the chart version %q, want %q", row.text, got, row.chart)
		}
	}
	for _, text := range []string{"", "v1", "v1.2", "main", "v1.2.3 -X main.other=1"} {
		if v, err := version.Parse(text); err == nil {
			t.Errorf("%q: got %+v, want an error", text, v)
		}
	}
}
