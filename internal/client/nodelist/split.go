package nodelist

import (
	"encoding/csv"
	"errors"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/parse"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
)

// Variable is the environment variable with the addresses of the nodes.
const Variable = "PCLUSTER_NS"

// Split splits a list of addresses at its commas.  Addresses, or several together, may be in double quotes.
func Split(text string) ([]string, error) {
	text = textfile.Trim(text)
	if strings.ContainsAny(text, "\r\n") {
		return nil, errors.New("want addresses separated by commas, not by line breaks")
	}
	if strings.Contains(text, `"`) {
		reader := csv.NewReader(strings.NewReader(text))
		reader.TrimLeadingSpace = true
		fields, err := reader.Read()
		if err != nil {
			return nil, err
		}
		text = strings.Join(fields, ",")
	}
	addresses := parse.List(text)
	if len(addresses) == 0 {
		return nil, errors.New("want host:port, and commas between addresses")
	}
	return addresses, nil
}
