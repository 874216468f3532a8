package naming

import (
	"errors"
	"fmt"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

func nodeURIs(nodes []string) ([]python.URI, error) {
	if len(nodes) == 0 {
		return nil, errors.New("naming: client: no node given")
	}
	uris := make([]python.URI, len(nodes))
	for i, node := range nodes {
		uri, err := nodeURI(node)
		if err != nil {
			return nil, fmt.Errorf("naming: node %q: %w", node, err)
		}
		uris[i] = uri
	}
	return uris, nil
}

// nodeURI returns the URI of the name server at an address.
func nodeURI(node string) (python.URI, error) {
	node = strings.TrimSpace(node)
	if uri, err := python.ParseURI(node); err == nil && uri.Protocol == "PYRO" && uri.Object == ObjectID {
		return uri, nil // the form that a node prints when it starts
	}
	switch {
	case node == "":
		return python.URI{}, errors.New("empty address: a comma too many")
	case strings.Contains(node, "://"):
		return python.URI{}, errors.New("a URL: want host:port, with the port for Pyro's protocol (9090)")
	case strings.ContainsAny(node, " ;"):
		return python.URI{}, errors.New("several addresses are separated by commas")
	}
	if strings.HasPrefix(node, "[") && !strings.Contains(node, "]") {
		return python.URI{}, errors.New("bracket without its counterpart")
	}
	if strings.Count(node, ":") > 1 && !strings.HasPrefix(node, "[") && !strings.HasPrefix(node, "./u:") {
		node = "[" + node + "]" // an IPv6 address alone
	}
	uri, err := python.ParseURI("PYRONAME:" + ObjectID + "@" + node) // the form with a default port
	if err != nil {
		return python.URI{}, err
	}
	if uri.Socket == "" && uri.Port == 0 {
		return python.URI{}, errors.New("port 0 cannot be called")
	}
	uri.Protocol = "PYRO"
	return uri, nil
}
