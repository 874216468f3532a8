// Package spelling finds the word that somebody has probably meant.
package spelling

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// DidYouMean suggests the known word that is closest to word.  It returns other if none is close.
func DidYouMean(word string, known []string, other string) string {
	near := Nearest(word, known)
	if len(near) == 0 || Distance(word, near[0]) > max(1, (len(word)+1)/3) {
		return other
	}
	return fmt.Sprintf("did you mean %q?", near[0])
}

// Nearest returns known, sorted by distance from word.
func Nearest(word string, known []string) []string {
	return slices.SortedFunc(slices.Values(known), func(a, b string) int {
		return cmp.Or(cmp.Compare(Distance(word, a), Distance(word, b)), cmp.Compare(len(a), len(b)), cmp.Compare(a, b))
	})
}

// Distance returns the Levenshtein distance from a to b, ignoring case and treating "_" as "-".  If
// a is a prefix of b and has at least three letters, the distance is 1.
func Distance(a, b string) int {
	normal := strings.NewReplacer("_", "-")
	from, to := []rune(normal.Replace(strings.ToLower(a))), []rune(normal.Replace(strings.ToLower(b)))
	if len(from) > 2 && strings.HasPrefix(string(to), string(from)) {
		return 1
	}
	above := make([]int, len(to)+1)
	for i := range above {
		above[i] = i
	}
	for i, r := range from {
		diagonal := above[0]
		above[0] = i + 1
		for j, s := range to {
			replaced := diagonal
			if r != s {
				replaced++
			}
			diagonal = above[j+1]
			above[j+1] = min(replaced, above[j]+1, above[j+1]+1)
		}
	}
	return above[len(to)]
}
