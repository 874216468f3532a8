package report

import (
	"math"
	"testing"
)

func TestChanceOfExcess(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		observed, normal tally
		want             float64
	}{
		{tally{4, 4}, tally{0, 4}, 1.0 / 70}, // Fisher's lady tasting tea
		{tally{3, 4}, tally{1, 4}, 17.0 / 70},
		{tally{1, 4}, tally{3, 4}, 1},
		{tally{}, tally{}, 1},
		{tally{10, 1e8}, tally{0, 1e8}, 1.0 / 1024},
	} {
		if got := test.observed.chanceOfExcess(test.normal); math.Abs(got/test.want-1) > 1e-4 {
			t.Errorf("%+v: got %v", test, got)
		}
	}
}
