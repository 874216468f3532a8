package settings

import (
	"fmt"

	"go.yaml.in/yaml/v3"

	"github.com/pyro-cluster/pyro-cluster/internal/text/yamlfile"
)

// ReadFile returns the mapping in a YAML file, nil if there is none.
//
// Deprecated: The program does not use it any more.  Use a YAML package.
func ReadFile(path string) (*yaml.Node, error) {
	root, err := yamlfile.Read(path)
	if root != nil && root.Kind != yaml.MappingNode {
		return nil, fmt.Errorf("%s: want lines of KEY: VALUE", path)
	}
	return root, err
}
