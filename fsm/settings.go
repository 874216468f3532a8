package fsm

// WithTopicSettings returns a copy of the state, with change applied to the settings of each topic
// whose name begins with prefix.  It is for a restore, which starts a new cluster from the result.
func (v *View) WithTopicSettings(prefix string, change func(settings string) string) *View {
	next := *v
	for t := range v.Topics(prefix) {
		t.Settings = change(t.Settings)
		next.topics = next.topics.put(t.Name, &t)
	}
	return &next
}
