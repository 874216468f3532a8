package fsm

import "slices"

// tagCache interns tag lists, since most entries have the same tags as many others.  It is
// direct-mapped: a collision evicts the older list.
type tagCache [256][]string

// share returns tags, or an equal slice from the cache.
func (c *tagCache) share(tags []string) []string {
	if len(tags) == 0 {
		return tags
	}
	known := &c[hashTags(tags)%uint32(len(c))]
	if !slices.Equal(*known, tags) {
		*known = tags
	}
	return *known
}

func hashTags(tags []string) uint32 {
	hash := uint32(2166136261) // FNV-1a
	for _, tag := range tags {
		for i := range len(tag) {
			hash = (hash ^ uint32(tag[i])) * 16777619
		}
	}
	return hash
}
