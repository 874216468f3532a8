package outcomes

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestReportsAreBoundedInRateAndAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f Failures
		ctx := WithFailures(t.Context(), &f)
		want := func(when, report string) {
			t.Helper()
			if got := string(TakeReport(ctx)); got != report {
				t.Errorf("%s: got %q, want %q", when, got, report)
			}
		}
		want("without a failure", "")
		f.Add("builtins.AttributeError", false)
		f.Add("card 4711 is blocked", true)
		want("after two", `{"failed":{"AttributeError":1,"Exception":1},"unreadable":1}`)
		f.Add("KeyError", false)
		want("at once again", "")
		time.Sleep(ReportInterval)
		want("a little later", `{"failed":{"KeyError":1}}`)
		f.Add("KeyError", false)
		time.Sleep(time.Hour)
		want("much later", "")
	})
}

func TestInvalidReports(t *testing.T) {
	for report, says := range map[string]string{
		``:                                   "JSON",
		`{"failed":{"A":"1"}}`:               "cannot unmarshal",
		`{"failed":{"A":-1}}`:                "count of A",
		`{"failed":{"A":1e300}}`:             "count of A",
		`{"failed":{"no such card":1}}`:      "no name of a class",
		`{"failed":{"A\n":1}}`:               "no name of a class",
		`{"failed":{"A":1},"unreadable":2}`:  "unreadable",
		`{"failed":{"A":1},"unreadable":-1}`: "unreadable",
		`{"failed":{"A":1,"B":1,"C":1,"D":1,"E":1,"F":1,"G":1,"H":1,"I":1}}`: "9 classes",
		strings.Repeat(" ", maxReportBytes) + "{}":                           "bytes",
	} {
		if _, err := ParseReport([]byte(report), "ann"); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%.80q: got %v, want an error with %q", report, err, says)
		}
	}
}

// Whatever a client has counted, its report is taken whole.  Whatever is taken of a damaged one stays
// within the bounds, and so does the record.
func TestGeneratedReports(t *testing.T) {
	dice := rand.New(rand.NewPCG(81, 0))
	var table Table
	shop := Subject{Object: "shop"}
	for range 2000 {
		var f Failures
		failures := 1 + dice.IntN(30)
		for range failures {
			f.Add(strings.Repeat(string(rune('0'+dice.IntN(200))), dice.IntN(70)), dice.IntN(2) == 0)
		}
		data := TakeReport(WithFailures(t.Context(), &f))
		if u, err := ParseReport(data, "ann"); err != nil || u.Reported != float64(failures) {
			t.Fatalf("%s: got %+v, %v, want %d failures", data, u, err, failures)
		}

		const damage = `0123456789-e.,:"{}[] \`
		for range 1 + dice.IntN(3) {
			data[dice.IntN(len(data))] = damage[dice.IntN(len(damage))]
		}
		u, err := ParseReport(data, fmt.Sprint(dice.Int(), strings.Repeat("x", 100)))
		if err != nil {
			continue
		}
		isSensible := u.Unreadable >= 0 && u.Unreadable <= u.Reported && u.Reported <= maxNames*maxCount
		if u.ReportedClasses.Check() != nil || !isSensible || u.Succeeded != 0 {
			t.Fatalf("%s: got %+v", data, u)
		}
		table.Share(shop, u)
	}
	for _, kept := range []Update{table.records[shop].all, table.TakeUnsent()[0].Update} {
		if len(kept.ReportedClasses) != maxNames || len(kept.Callers) != maxNames || len(kept.Callers.ranked()[0]) > 64 {
			t.Errorf("the node keeps %+v", kept)
		}
	}
}
