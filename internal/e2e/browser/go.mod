// go.work supplies the packages of the main module, so no version of it is required here.
// "go mod tidy" misses it: run "go mod tidy -e".
module github.com/pyro-cluster/pyro-cluster/internal/e2e/browser

go 1.26.0

require (
	github.com/chromedp/cdproto v0.162.7
	github.com/chromedp/chromedp v0.25.0
	go.uber.org/goleak v1.3.0
)

require github.com/go-json-experiment/json v0.0.0-20260213210345-44df1a37e875 // indirect
