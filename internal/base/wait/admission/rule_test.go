package admission

import (
	"encoding/json"
	"math"
	"os"
	"testing"
	"time"
)

// seconds is a time or a duration in testdata/rule.json.
type seconds float64

func (s seconds) duration() time.Duration { return time.Duration(math.Round(float64(s) * 1e9)) }

func (s seconds) time() time.Time { return time.Unix(0, 0).Add(s.duration()) }

// The Python package is tested against the same file.
func TestRuleMatchesVectors(t *testing.T) {
	var vectors struct {
		LatestStart []struct {
			Budget, Mean, Longest, Want seconds
			Overloaded                  bool
		} `json:"latest_start"`
		Estimates []struct {
			Samples                      [][2]seconds // when each call ended, and how long it took
			Now, Shortest, Mean, Longest seconds
		}
	}
	data, err := os.ReadFile("testdata/rule.json")
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(data, &vectors); err != nil {
		t.Fatal(err)
	}
	if len(vectors.LatestStart) == 0 || len(vectors.Estimates) == 0 {
		t.Fatal("the file lacks a kind of vector")
	}

	for _, v := range vectors.LatestStart {
		budget := v.Budget.duration()
		e := estimate{mean: v.Mean.duration(), longest: v.Longest.duration()}
		if got := longestWait(budget, e.needs(budget, v.Overloaded)); got != v.Want.duration() {
			t.Errorf("%+v: the call may wait for %v", v, got)
		}
	}
	for _, v := range vectors.Estimates {
		var times serviceTimes
		for _, sample := range v.Samples {
			times.add("m", sample[1].duration(), sample[0].time())
		}
		want := estimate{shortest: v.Shortest.duration(), mean: v.Mean.duration(), longest: v.Longest.duration()}
		if got := times.of("m", v.Now.time()); got != want {
			t.Errorf("%+v: the estimate is %+v", v, got)
		}
	}
}
