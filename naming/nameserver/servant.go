package nameserver

import (
	"context"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

// Servant returns the object to register with a daemon under the id naming.ObjectID.
func (s *Server) Servant() *expose.Servant {
	none := func(name string) expose.Param { return expose.Param{Name: name, Optional: true} }
	optional := func(name string, value any) expose.Param {
		return expose.Param{Name: name, Optional: true, Default: value}
	}
	must := func(name string) expose.Param { return expose.Param{Name: name} }
	read := func(name string, f methodFunc, params ...expose.Param) expose.Method {
		return expose.Method{Name: name, Params: params, Contract: expose.ReadOnly, Func: f}
	}
	write := func(name string, f methodFunc, params ...expose.Param) expose.Method {
		return expose.Method{Name: name, Params: params, Func: f}
	}
	// Writes are not declared idempotent, because a retry without an idempotency key might undo a
	// later write.  naming.Client sends keys, and declares them idempotent for itself.
	register := write("register", s.register, must("name"), must("uri"), optional("safe", false), none("metadata"), none("lease"))
	register.Together = s.registerTogether
	return &expose.Servant{Class: "NameServer", Methods: slices.Concat([]expose.Method{
		read("ping", s.ping),
		read("count", s.count),
		read("lookup", s.lookup, must("name"), optional("return_metadata", false)),
		paged(read("list", s.list, none("prefix"), none("regex"),
			optional("metadata_all", absent{}), optional("metadata_any", absent{}), optional("return_metadata", absent{}))),
		paged(read("yplookup", s.yplookup, none("meta_all"), none("meta_any"), optional("return_metadata", true))),
		read("members", s.members, must("group")),
		read("groups", s.groups, none("prefix")),
		read("missing_members", s.missingMembers, must("members")),
		register,
		write("set_metadata", s.setMetadata, must("name"), must("metadata")),
		write("remove", s.remove, none("name"), none("prefix"), none("regex")),
		write("join", s.join,
			must("group"), must("uri"), none("member"), optional("zone", ""), optional("weight", 1), optional("style", ""), none("lease"), none("contract"), optional("new_contract", false)),
		write("leave", s.leave, must("group"), must("member")),
		{Name: "report", Params: []expose.Param{must("group"), must("member"), must("status")}, Contract: expose.Idempotent, Func: s.report},
		write("set_drained", s.setDrained, must("group"), must("member"), must("drained")),
		write("leave_dead", s.leaveDead, must("group")),
	}, s.directMethods(), s.leaseMethods(), s.lockMethods(), s.transactMethods(), s.historyMethods(), s.rulesMethods())}
}

type methodFunc = func(ctx context.Context, args []any) (any, error)
