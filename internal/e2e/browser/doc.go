// Package browser tests the page of a node (package console) in Chromium, with real nodes, and what
// other pages may do with its HTTP gateway.  It also tests the HTML report of a load test.
// The tests need Chromium, hence a build tag:
//
//	make test-page
//
// With the tag "shots" there is one more, which takes the screenshots of docs/operate/monitoring.md:
//
//	make screenshots
package browser
