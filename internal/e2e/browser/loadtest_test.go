//go:build browser

package browser

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/input"

	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

// serveLoadReport runs a mix of two workloads with a spike, and serves the HTML report.
func serveLoadReport(t *testing.T, rate int) (base string) {
	t.Helper()
	page := filepath.Join(t.TempDir(), "report.html")
	out, _ := exec.CommandContext(t.Context(), e2e.Program(t), "loadtest", "run", "--spawn", "nodes=1,replicas=1", "--work", "add=4,lookup",
		"--rate", fmt.Sprint(rate), "--spike", fmt.Sprint(2*rate, "@2s+1s"), "--duration", "7s", "--warmup", "0s", "--settle", "1s",
		"--slo", "errors[after spike]=0", "--html", page).CombinedOutput() // a busy machine may fail the run, which still has a report
	t.Logf("%s", out)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { http.ServeFile(w, r, page) }))
	t.Cleanup(server.Close)
	return server.URL
}

// hover moves the mouse to the middle of a plot.
func (x *tab) hover(plot string) {
	x.t.Helper()
	at := eval[[]float64](x, fmt.Sprintf(`(() => {
		const area = document.querySelector(%q);
		area.scrollIntoView({ block: "center" });
		const box = area.getBoundingClientRect();
		return [box.x + box.width / 2, box.y + box.height / 2];
	})()`, plot+" .u-over"))
	call(x, input.DispatchMouseEvent, input.DispatchMouseEventParams{Type: input.DispatchMouseEventTypeMouseMoved, X: at[0], Y: at[1]})
}

func TestLoadReport(t *testing.T) {
	const visiblePlots = `[...document.querySelectorAll(".plot canvas")].filter(c => c.checkVisibility()).map(c => c.closest(".plot").id)`
	browser := launch(t)
	for _, test := range []struct{ rate, fewestPoints, mostPoints int }{{15, 5, 20}, {1000, 25, 80}} {
		t.Run(fmt.Sprint(test.rate, " calls a second"), func(t *testing.T) {
			x := open(t, browser, serveLoadReport(t, test.rate), desk)
			x.visit("/")
			if plots := eval[[]string](x, visiblePlots); !slices.Contains(plots, "throughput") || !slices.Contains(plots, "works") {
				t.Fatalf("got the plots %q, want throughput and works among them", plots)
			}
			points := eval[int](x, `JSON.parse(document.getElementById("data").textContent).series.at.length`)
			if points < test.fewestPoints || points > test.mostPoints {
				t.Errorf("the plots have %d points, want %d to %d", points, test.fewestPoints, test.mostPoints)
			}

			// The workloads have their points at different times, and the legend must still have a value of each.
			x.hover("#works")
			x.await(waitTimeout, "#works .u-series:first-child .u-value", " s")
			legend := x.text("#works .u-legend")
			if !strings.Contains(legend, "add") || !strings.Contains(legend, "lookup") || (test.rate > 100 && strings.Contains(legend, "–")) {
				t.Errorf("the legend is %q, want a latency for add and lookup", legend)
			}
			x.shot("works")

			eval[bool](x, `(() => { const c = document.getElementById("work"); c.selectedIndex = 2; return c.dispatchEvent(new Event("change")); })()`)
			if plots := eval[[]string](x, visiblePlots); !slices.Contains(plots, "latency") || slices.Contains(plots, "works") {
				t.Errorf("one workload has the plots %q, want its latency, and not that of all workloads", plots)
			}
			x.clean()
		})
	}
}

func TestLoadReportShowsRecovery(t *testing.T) {
	const (
		// isInSight reports whether the time is in the window without scrolling sideways, and above the plots.
		isInSight = `(() => {
			const cell = document.querySelector("#faults td.recovery").getBoundingClientRect();
			const table = document.querySelector("#faults .scroll").getBoundingClientRect();
			const plot = document.getElementById("throughput").getBoundingClientRect();
			return cell.right <= table.right && table.right <= innerWidth && cell.bottom < plot.top;
		})()`
		// recordTexts draws the plots again, and collects in plotTexts what fits on the canvas of the throughput.
		recordTexts = `(() => {
			window.plotTexts = [];
			const fillText = CanvasRenderingContext2D.prototype.fillText;
			CanvasRenderingContext2D.prototype.fillText = function (text, x, y) {
				const fits = x >= 0 && x + this.measureText(text).width <= this.canvas.width;
				if (fits && this.canvas.closest("#throughput")) plotTexts.push(text);
				fillText.call(this, text, x, y);
			};
			return document.getElementById("work").dispatchEvent(new Event("change"));
		})()`
	)
	browser, base := launch(t), serveLoadReport(t, 100)
	for _, l := range []look{desk, {width: 390, height: 800, mobile: true}} {
		t.Run(fmt.Sprint(l.width, " px"), func(t *testing.T) {
			x := open(t, browser, base, l)
			x.visit("/")
			recovery := x.text("#faults td.recovery")
			inTile := strings.Replace(recovery, "not recovered", "never", 1)
			if tiles := x.text(".tiles"); !strings.Contains(tiles, "worst recovery") || !strings.Contains(tiles, inTile) {
				t.Errorf("the tiles are %q, want the recovery time %q among them", tiles, recovery)
			}
			if !eval[bool](x, isInSight) {
				t.Error("the recovery time is out of sight, or below the plots")
			}
			eval[bool](x, recordTexts)
			texts := eval[[]string](x, "plotTexts") // uPlot draws after the script that has made it
			if !slices.ContainsFunc(texts, func(text string) bool { return strings.HasPrefix(text, "1") && strings.HasSuffix(text, " "+recovery) }) {
				t.Errorf("the plot has the texts %q, want a label with %q", texts, recovery)
			}
			x.shot("recovery")
			x.clean()
		})
	}
}
