// Package protocol has what the name server and its client must agree on: object ids, limits, the
// texts of errors, the encodings of lists and changes, and the types in the API of both.
//
// Packages naming and nameserver export those types as aliases, so their fields and methods are
// public API.  Helpers for them are functions here, not methods.
package protocol
