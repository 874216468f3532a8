package connect

import (
	"fmt"
	"os"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/parse"
)

// bytesReprVariable is Pyro5's own, so that one setting serves all programs of a site.
const bytesReprVariable = "PYRO_SERPENT_BYTES_REPR"

// WithBytesRepr makes serpent write bytes as literals if the program (wanted) or the environment
// asks for that.  Other serializers are returned as they are, and so is the serpent of Pyro4, which
// has no such setting.
func WithBytesRepr(s python.Serializer, wanted bool) (python.Serializer, error) {
	serpent, ok := s.(python.Serpent)
	if !ok || serpent.Pyro4 {
		return s, nil
	}
	if text := os.Getenv(bytesReprVariable); !wanted && strings.TrimSpace(text) != "" {
		var err error
		if wanted, err = parse.Bool(text); err != nil {
			return nil, fmt.Errorf("core: %s is %q: %w", bytesReprVariable, text, err)
		}
	}
	serpent.BytesRepr = wanted
	return serpent, nil
}
