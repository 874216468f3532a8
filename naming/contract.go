package naming

import (
	"context"
	"errors"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

// The members of a group have to agree on what their methods promise: a call whose outcome is
// unknown at one of them is repeated at another.  So a server can say what it promises when it
// joins, and is refused if the group promises something else.
//
// The group's contract is a tag of the group.  So nodes need no new format for it, backups and
// exports carry it, everybody can read it, and it ends with the group.

// IsContractTag reports whether a tag holds the contract of a group.
func IsContractTag(tag string) bool { return protocol.IsContractTag(tag) }

// ContractOf returns what each method of an object promises, for [JoinOptions].Contract; nil if its
// server does not tell, as those in Python without annotation PCCT.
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

// joinWithContract is Join with a contract.  It tries again when others have joined at the same time.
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
