package jsonext

import "bytes"

var nonFiniteWords = [][]byte{[]byte("NaN"), []byte("Infinity"), []byte("-Infinity")}

// QuoteNonFinite makes valid JSON of the JSON that Python writes: NaN, Infinity and -Infinity become
// strings, as in the JSON of protobuf.  It returns text itself if that has none of them.
func QuoteNonFinite(text []byte) []byte {
	if !bytes.Contains(text, []byte("NaN")) && !bytes.Contains(text, []byte("Infinity")) {
		return text
	}
	var quoted []byte
	copied, inString := 0, false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '"':
			inString = !inString
		case c == '\\':
			i++ // The escaped character may be a quote.
		case !inString:
			if word := nonFiniteAt(text[i:]); word != nil {
				quoted = append(quoted, text[copied:i]...)
				quoted = append(append(append(quoted, '"'), word...), '"')
				copied = i + len(word)
				i = copied - 1
			}
		}
	}
	if quoted == nil {
		return text
	}
	return append(quoted, text[copied:]...)
}

// nonFiniteAt returns the word that text begins with, or nil.
func nonFiniteAt(text []byte) []byte {
	for _, word := range nonFiniteWords {
		if text[0] == word[0] && bytes.HasPrefix(text, word) {
			return word
		}
	}
	return nil
}
