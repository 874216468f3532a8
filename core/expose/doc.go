// Package expose says what callers see of an object.
//
// Of an ordinary Go value they see its exported methods under snake_case names.  [Options] change
// names, and expose fields.  An object that needs defaults, keyword arguments or names that Go does
// not have is a [Servant], which lists its members.  A [Factory] makes an object for each client,
// or for each call.  core.Daemon.Register takes all of them:
//
//	d.Register("bank", &Bank{}, expose.Options{
//		Contracts: map[string]expose.Contract{"balance": expose.ReadOnly},
//	})
//
// Generated code reads arguments with a [Decoder] and writes results with an [Encoder].
package expose
