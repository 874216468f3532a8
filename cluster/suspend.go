package cluster

import (
	"encoding/json"

	"github.com/pyro-cluster/pyro-cluster/fsm"
)

// replicatedPrefix is naming.ReplicatedPrefix, the prefix of the topics of replicated Python objects.
const replicatedPrefix = "$replicated."

// withObjectsSuspended suspends all replicated Python objects, since their members may still belong
// to a cluster that runs.
func withObjectsSuspended(v *fsm.View) *fsm.View {
	return v.WithTopicSettings(replicatedPrefix, func(text string) string {
		var settings map[string]json.RawMessage
		if json.Unmarshal([]byte(text), &settings) != nil || settings == nil {
			return text // no node can run an object with invalid settings
		}
		settings["suspended"] = json.RawMessage("true")
		changed, _ := json.Marshal(settings) // cannot fail: the values were just parsed
		return string(changed)
	})
}
