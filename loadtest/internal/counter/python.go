package counter

import _ "embed"

// Python is the source of the counter's server in Python; its --help has the options.
//
//go:embed counter.py
var Python []byte

// The state methods of the server with stock Pyro5.
const (
	GetState = "get_state"
	SetState = "set_state"
)
