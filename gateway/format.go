package gateway

import (
	"mime"
	"strconv"
	"strings"
)

// format is the form of a result.
type format uint8

const (
	asDefault format = iota // JSON, unless the header Accept says something else
	asJSON
	asText
	asCSV
	asLines
	asEvents
)

// formats has the names for the parameter $format, and the media types for the header Accept.
var formats = [...]struct{ name, media string }{
	asDefault: {"", ""},
	asJSON:    {"json", "application/json"},
	asText:    {"text", "text/plain"},
	asCSV:     {"csv", "text/csv"},
	asLines:   {"ndjson", "application/x-ndjson"},
	asEvents:  {"events", "text/event-stream"},
}

func formatNamed(name string) (format, bool) {
	for f, known := range formats {
		if name != "" && known.name == name {
			return format(f), true
		}
	}
	return asDefault, false
}

// formatNames returns the names for people.
func formatNames() string {
	var names []string
	for _, f := range formats[asJSON:] {
		names = append(names, f.name)
	}
	return strings.Join(names, ", ")
}

// accepted returns the format that a header Accept prefers (RFC 9110, 12.5.1).  It is JSON if the
// client wants what there is not: Pyro5's gateway answers with JSON whatever is asked for.  For
// the same reason JSON wins a tie with plain text, which HTTP libraries accept by default.
func accepted(header string) format {
	best, weight := asJSON, 0.0
	for part := range strings.SplitSeq(header, ",") {
		media, params, err := mime.ParseMediaType(part)
		if err != nil {
			continue
		}
		q := 1.0
		if text, ok := params["q"]; ok {
			if q, err = strconv.ParseFloat(text, 64); err != nil {
				continue
			}
		}
		if f, known := formatOf(media); known && (q > weight || q == weight && best == asText && f == asJSON) {
			best, weight = f, q
		}
	}
	return best
}

func formatOf(media string) (format, bool) {
	if media == "*/*" || media == "application/*" {
		return asJSON, true
	}
	for f, known := range formats {
		if known.media == media {
			return format(f), true
		}
	}
	return asDefault, false
}
