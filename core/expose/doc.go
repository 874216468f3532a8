// Package expose defines the remote interface of an object: the methods and attributes that clients
// see.
//
// Clients see the exported methods of an ordinary Go value under snake_case names.  [Options]
// rename methods and expose fields.  An object that needs default values, keyword arguments or
// names that Go cannot express is a [Servant], which lists its members.  A [Factory] makes an
// object for each client, or for each call. core.Daemon.Register takes all of them:
//
//	d.Register("bank", &Bank{}, expose.Options{
//		Contracts: map[string]expose.Contract{"balance": expose.ReadOnly},
//	})
//
// Generated code reads arguments with a [Decoder] and writes results with an [Encoder].
package expose
