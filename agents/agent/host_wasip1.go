package agent

// The functions of the host.  examples/agents/README.md describes them.

//go:wasmimport pyro_cluster about
func about() int32

//go:wasmimport pyro_cluster state
func state() int32

//go:wasmimport pyro_cluster save
func save(state string) int32

//go:wasmimport pyro_cluster call
func call(object, method, args string) int32

//go:wasmimport pyro_cluster go_to
func goTo(site, state string) int32

//go:wasmimport pyro_cluster stay
func stay(state string, millis int64) int32

//go:wasmimport pyro_cluster end
func end(state string) int32

//go:wasmimport pyro_cluster answer
func reply(result string) int32

//go:wasmimport pyro_cluster refuse
func refuse(reason string) int32

//go:wasmimport pyro_cluster take
func take(to *byte)
