package conductor

import (
	"errors"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
)

// A definition of a newer version is neither run nor replaced.
func TestDefinitionVersion(t *testing.T) {
	t.Parallel()
	for settings, want := range map[string]error{
		`{"members":["PYRO:a@localhost:1"],"get":"g","set":"s"}`: nil,
		`{"version":2,"members":["PYRO:a@localhost:1"]}`:         versions.ErrNewer,
		`{"version":2,"members":[{}]}`:                           versions.ErrNewer,
	} {
		entry, err := fsm.EncodeEntry([]fsm.Command{
			{Kind: fsm.KindSetFormat, Format: fsm.Format}, {Kind: fsm.KindPutTopic, Name: topicOf("bank"), Settings: settings},
		})
		if err != nil {
			t.Fatal(err)
		}
		state := fsm.New()
		if _, err := state.Apply(1, entry); err != nil {
			t.Fatal(err)
		}
		topic, _ := state.View().Topic(topicOf("bank"))
		if _, err := definitionIn(&topic); !errors.Is(err, want) {
			t.Errorf("read %s: got %v, want %v", settings, err, want)
		}
		if err := new(Definition).checkFree("bank", state.View()); !errors.Is(err, want) {
			t.Errorf("replace %s: got %v, want %v", settings, err, want)
		}
	}
}
