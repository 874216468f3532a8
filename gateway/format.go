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

// formatNames lists the values of $format, for an error message.
func formatNames() string {
	var names []string
	for _, f := range formats[asJSON:] {
		names = append(names, f.name)
	}
	return strings.Join(names, ", ")
}

// accepted returns the format that a header Accept prefers (RFC 9110, 12.5.1).  It falls back to
// JSON for unsupported types, because Pyro5's gateway answers with JSON whatever is asked for.  For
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
		f, known := formatOf(media)
		winsTie := q == weight && best == asText && f == asJSON
		if known && (q > weight || winsTie) {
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
