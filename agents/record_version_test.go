package agents

import (
	"errors"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
)

func TestRecordVersion(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]error{
		`{"status":"waiting"}`:             nil,
		`{"version":1,"status":"waiting"}`: nil,
		`{"version":2,"status":"waiting"}`: versions.ErrNewer,
		`{"version":2,"status":{}}`:        versions.ErrNewer,
	} {
		if _, err := parseRecord([]string{agentTag, atTag + "site", recordTag + text}); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", text, err, want)
		}
	}
}
