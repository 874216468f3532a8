package gateway

import (
	"net/http"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/jsonext"
)

// sendResult sends a result that is JSON.  It is empty for a one-way call.
func sendResult(w http.ResponseWriter, f format, result []byte) error {
	if len(result) == 0 || f == asJSON {
		send(w, http.StatusOK, jsonMedia, jsonext.QuoteNonFinite(result))
		return nil
	}
	value, err := fromJSON(result)
	if err != nil {
		return err
	}
	switch f {
	case asText:
		send(w, http.StatusOK, formats[asText].media+"; charset=utf-8", []byte(plainText(value)))
		return nil
	case asCSV:
		return sendTable(w, value)
	}
	items, isList := value.([]any)
	if !isList {
		items = []any{value}
	}
	out := newItemWriter(w, f)
	defer out.stop()
	for _, item := range items {
		text, err := toJSON(item)
		if err != nil {
			out.fail(err)
			return nil
		}
		if out.item(text) != nil {
			return nil // the client has gone
		}
	}
	out.end()
	return nil
}
