package settings

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/spelling"
)

// maxTypos is the distance up to which a variable counts as a misspelling.
const maxTypos = 2

// serviceVariable matches what Kubernetes sets for each service, whose name may be one such as pcluster-tls-ca.
var serviceVariable = regexp.MustCompile(`_(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT(_\d+_\w+)?)$`)

// CheckSpelling returns an error if a variable with a value seems meant to be that of a credential, which is not set.
// The program would otherwise run without that protection.
func (s Sources) CheckSpelling() error {
	for _, name := range slices.Sorted(maps.Keys(s.Variables)) {
		if meant := credentialLike(name); meant != "" && s.Variable(name) != "" && s.Variable(meant) == "" {
			return invalid(fmt.Errorf("%s sets nothing", name), fmt.Sprintf("did you mean %s? If not, unset it", meant))
		}
	}
	return nil
}

// credentialLike returns the variable of the credential that a name resembles, or "".
func credentialLike(name string) string {
	name = strings.Replace(strings.ToUpper(name), "PYRO_CLUSTER_", Prefix, 1)
	mayBeOurs := strings.HasPrefix(name, Prefix[:1]) // CLUSTER_TLS_CA is as likely to be another program's.
	if !mayBeOurs || serviceVariable.MatchString(name) {
		return ""
	}
	meant, least := "", maxTypos+1
	for _, key := range CredentialKeys {
		own := variableOf(key)
		if name+"_FILE" == own {
			return own
		}
		if distance := spelling.Distance(own, name); distance < least {
			meant, least = own, distance
		}
	}
	return meant
}
