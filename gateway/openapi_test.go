package gateway

import (
	"maps"
	"testing"
)

// TestOperationIDsAreUnique, as OpenAPI 3.1 requires.  Only those that clash get a suffix.
func TestOperationIDsAreUnique(t *testing.T) {
	t.Parallel()
	d := &description{Methods: []string{"balance", "balance_2", "get_balance", "rate"}, Attrs: []string{"get_rate"}}
	got := map[string]string{}
	for path, item := range openAPI("http.bank", d, false)["paths"].(document) {
		for verb, operation := range item.(document) {
			got[verb+" "+path] = operation.(document)["operationId"].(string)
		}
	}
	want := map[string]string{
		"post /balance": "balance", "get /balance": "get_balance_3",
		"post /balance_2": "balance_2", "get /balance_2": "get_balance_2",
		"post /get_balance": "get_balance", "get /get_balance": "get_get_balance",
		"post /rate": "rate", "get /rate": "get_rate_2",
		"get /get_rate": "get_rate",
	}
	if !maps.Equal(got, want) {
		t.Errorf("got  %v\nwant %v", got, want)
	}
}
