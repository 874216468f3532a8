package chaos

import (
	"fmt"
	"path/filepath"
	"strconv"
	"testing"
)

// BenchmarkRouter is the rate of calls that a stock Python program makes through a node to a group
// of three.  The program calls the members directly as well, in turn, and "share" is the ratio of
// the rates.  It takes its own time: run it with -benchtime 1x.
func BenchmarkRouter(b *testing.B) {
	for _, language := range []string{"Python", "Go"} {
		b.Run("members="+language, func(b *testing.B) {
			r := &restarted{Cluster: startCluster(b)}
			uris := []string{"PYRO:bank@" + r.Addresses()[0]}
			for i := range 3 {
				_, uri := r.newMember(b, i, language == "Go")
				uris = append(uris, uri)
			}
			for _, callers := range []int{1, 64} {
				b.Run(fmt.Sprint("callers=", callers), func(b *testing.B) {
					args := append([]string{filepath.Join("testdata", "router_rate.py"), strconv.Itoa(callers)}, uris...)
					line, err := r.python(b, "client", nil, args...).Line(b.Context(), "rates")
					var rate, share float64
					if err == nil {
						_, err = fmt.Sscan(line, &rate, &share)
					}
					if err != nil {
						b.Fatal(err)
					}
					b.ReportMetric(0, "ns/op")
					b.ReportMetric(rate, "calls/s")
					b.ReportMetric(share, "share")
				})
			}
		})
	}
}
