package broker

import (
	"context"
	"maps"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
)

var kindNames = map[topic.Kind]string{topic.Exact: "topic", topic.Wildcard: "wildcard", topic.Expression: "expression"}

// topicInfo is an item of the list that the method topics returns.
type topicInfo struct {
	Pattern, Kind             string
	Streams, Callbacks, Nodes int
	Published                 uint64
}

// topicInfos is keyed by [topic.Pattern.String].
type topicInfos map[string]*topicInfo

func (t topicInfos) of(p topic.Pattern) *topicInfo {
	if t[p.String()] == nil {
		t[p.String()] = &topicInfo{Pattern: p.Text(), Kind: kindNames[p.Kind()]}
	}
	return t[p.String()]
}

// callTopics returns what the client decodes into a list of TopicInfo.
func (b *Broker) callTopics(ctx context.Context, _ []any) (any, error) {
	seen, err := b.auth.visible(ctx)
	if err != nil {
		return nil, err
	}
	infos := topicInfos{}
	b.peers.mu.Lock()
	for _, p := range b.peers.nodes {
		for _, x := range p.patterns {
			infos.of(x).Nodes++
		}
	}
	b.peers.mu.Unlock()
	b.router.mu.Lock()
	for p, n := range b.router.streams.Patterns() {
		infos.of(p).Streams = n
	}
	for _, cb := range b.callbacks.all {
		for _, p := range cb.patterns {
			infos.of(p.Pattern).Callbacks++
		}
	}
	for name, n := range b.router.published {
		if p, err := topic.Parse(name); err == nil {
			infos.of(p).Published = n
		}
	}
	b.router.mu.Unlock()
	if b.isRunning() {
		for t := range b.cluster.LocalView().Topics("") {
			if p, err := topic.Parse(t.Name); err == nil && !topic.IsCluster(t.Name) {
				infos.of(p).Kind, infos.of(p).Published = "durable", t.Last
			}
		}
	}
	list := []any{}
	for _, key := range slices.Sorted(maps.Keys(infos)) {
		if p, err := topic.FromString(key); err != nil || !seen(p) {
			continue
		}
		i := infos[key]
		list = append(list, map[string]any{"pattern": i.Pattern, "kind": i.Kind, "streams": i.Streams, "callbacks": i.Callbacks, "nodes": i.Nodes, "published": i.Published})
	}
	return list, nil
}
