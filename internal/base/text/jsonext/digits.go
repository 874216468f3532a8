package jsonext

import "encoding/json"

// DigitsAnnotation carries the text of a call's numbers beside serializers that send floats.  A typed
// Python method takes a Decimal from it, and all other servers ignore it.
const DigitsAnnotation = "PCDG"

// Digits returns the data of [DigitsAnnotation], or nil if the arguments contain no [Number].  The
// data is a JSON list with one entry per Number: the indexes and keys that lead to it, and then its
// text.
func Digits(args []any, kwargs map[string]any) []byte {
	var entries [][]any
	for i, arg := range args {
		entries = appendNumbers(entries, []any{i}, arg)
	}
	for name, arg := range kwargs {
		entries = appendNumbers(entries, []any{name}, arg)
	}
	if entries == nil {
		return nil
	}
	data, _ := json.Marshal(entries) // integers and strings cannot fail
	return data
}

func appendNumbers(entries [][]any, path []any, value any) [][]any {
	// Clip the capacity, or the paths of siblings would share their last element.
	path = path[:len(path):len(path)]
	switch value := value.(type) {
	case Number:
		return append(entries, append(path, string(value)))
	case []any:
		for i, item := range value {
			entries = appendNumbers(entries, append(path, i), item)
		}
	case map[string]any:
		for key, item := range value {
			entries = appendNumbers(entries, append(path, key), item)
		}
	}
	return entries
}
