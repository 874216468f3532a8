package naming

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/parse"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// The members of a group must agree on the contracts of their methods, because a call whose outcome
// is unknown at one member is retried at another.  A server states its contracts when it joins, and
// is refused if they differ from the group's.
//
// The group's contract is stored as one of its tags.  That needs no new log format, is included in
// backups and exports, and ends with the group.  If an operator clears that tag, the next server to
// join sets it anew.  Nothing is checked if all other members are dead, or if the server declares no
// contracts, or joins by the tag "group:NAME", as stock servers do.

// newContractVariable sets [JoinOptions].NewContract for [Serve].  The version that a rollback
// starts was built before the contract changed, so its code cannot ask for that.
const newContractVariable = "PCLUSTER_NEW_CONTRACT"

// newContractFromEnv returns the value of newContractVariable, which is false if it is empty.
func newContractFromEnv() (bool, error) {
	value := strings.TrimRight(os.Getenv(newContractVariable), "\r\n") // the value may come from a file with CRLF
	if value == "" {
		return false, nil
	}
	isSet, err := parse.Bool(value)
	if err != nil {
		return false, fmt.Errorf("%s is %q: %w", newContractVariable, value, err)
	}
	return isSet, nil
}

// withContractAdvice adds advice on deploying a new contract to an [ErrDisagreement].
func withContractAdvice(err error) error {
	if !errors.Is(err, ErrDisagreement) {
		return err
	}
	return fmt.Errorf("%w: to deploy or roll back a change, set %s=1 or JoinOptions.NewContract", err, newContractVariable)
}

// IsContractTag reports whether a tag holds the contract of a group.
func IsContractTag(tag string) bool { return protocol.IsContractTag(tag) }

// ContractOf returns the contract of each method of an object, for [JoinOptions].Contract.  It
// returns nil if the server does not declare them (annotation PCCT), as stock Python servers do
// not.
func ContractOf(m core.Metadata) map[string]expose.Contract {
	if m.Contracts == nil {
		return nil
	}
	contract := make(map[string]expose.Contract, len(m.Methods))
	for _, name := range m.Methods {
		contract[name] = m.Contracts[name]
	}
	return contract
}

// contractOfObject is ContractOf for an object that is served here.
func contractOfObject(obj any, opts expose.Options) (map[string]expose.Contract, error) {
	s, err := expose.Describe(obj, opts)
	if err != nil {
		return nil, err
	}
	contract := make(map[string]expose.Contract, len(s.Methods))
	for _, m := range s.Methods {
		contract[m.Name] = m.Contract
	}
	return contract, nil
}

// joinWithContract is Join with a contract.  It retries if a concurrent join has changed the group.
func (c *Client) joinWithContract(ctx context.Context, opts JoinOptions, args []any) (member string, err error) {
	contract := make(map[string]string, len(opts.Contract))
	for name, promise := range opts.Contract {
		contract[name] = promise.String()
	}
	var lease any
	if opts.Lease != nil {
		lease = opts.Lease.id
	}
	for {
		err = c.write(ctx, "join", &member, append(args, lease, contract, opts.NewContract)...)
		if !errors.Is(err, ErrConflict) {
			return member, err
		}
	}
}
