//lint:file-ignore U1000 Only reflection reads the fields of these types.

package jsonstate

import "testing"

func TestExportedChannelsWithData(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		object any
		want   string
	}{
		"a queue":    {&struct{ Jobs chan string }{}, "Jobs is a chan string, whose items are not saved"},
		"queues":     {&struct{ Jobs map[int]chan string }{}, "Jobs is a map[int]chan string, whose items"},
		"a signal":   {&struct{ Done chan struct{} }{}, ""},
		"unexported": {&struct{ errs chan error }{}, ""},
		"tagged": {&struct {
			Jobs chan string `json:"-"`
		}{}, ""},
	} {
		wantRefusal(t, name, tt.object, tt.want)
	}
}
