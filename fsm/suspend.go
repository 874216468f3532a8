package fsm

import "encoding/json"

// replicatedPrefix is naming.ReplicatedPrefix, which begins the topics of replicated Python objects.
const replicatedPrefix = "$replicated."

// WithObjectsSuspended returns the state with "suspended" set in the settings of all replicated
// Python objects, for a restore: their members may still belong to a cluster that runs.
func (v *View) WithObjectsSuspended() *View {
	next := *v
	for t := range v.Topics(replicatedPrefix) {
		var settings map[string]json.RawMessage
		if json.Unmarshal([]byte(t.Settings), &settings) != nil || settings == nil {
			continue // no node can run it
		}
		settings["suspended"] = json.RawMessage("true")
		text, _ := json.Marshal(settings) // its values have just been parsed
		t.Settings = string(text)
		next.topics = next.topics.put(t.Name, &t)
	}
	return &next
}
