package naming

import (
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
)

// Servant returns the object to register under [ObjectID].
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
	// Writes are plain to callers who do not number them: a repetition might undo a later write.
	// [Client] numbers its own, and declares them itself.
	register := write("register", s.register, must("name"), must("uri"), optional("safe", false), none("metadata"), none("lease"))
	register.Together = s.registerTogether
	groups := groupServant{s}
	return &expose.Servant{Class: "NameServer", Methods: slices.Concat([]expose.Method{
		read("ping", s.ping),
		read("count", s.count),
		read("lookup", s.lookup, must("name"), optional("return_metadata", false)),
		paged(read("list", s.list, none("prefix"), none("regex"),
			optional("metadata_all", absent{}), optional("metadata_any", absent{}), optional("return_metadata", absent{}))),
		paged(read("yplookup", s.yplookup, none("meta_all"), none("meta_any"), optional("return_metadata", true))),
		read("members", groups.members, must("group")),
		read("groups", groups.groups, none("prefix")),
		read("missing_members", groups.missingMembers, must("members")),
		register,
		write("set_metadata", s.setMetadata, must("name"), must("metadata")),
		write("remove", s.remove, none("name"), none("prefix"), none("regex")),
		write("join", groups.join,
			must("group"), must("uri"), none("member"), optional("zone", ""), optional("weight", 1), optional("style", ""), none("lease"), none("contract"), optional("new_contract", false)),
		write("leave", groups.leave, must("group"), must("member")),
		write("leave_dead", groups.leaveDead, must("group")),
	}, directServant{s}.methods(), leaseServant{s}.methods(), lockServant{s}.methods(), transactServant{s}.methods(), historyServant{s}.methods(), rulesServant{s}.methods())}
}

// groupServant has the methods of the name server for the members of groups.
type groupServant struct{ *Server }
