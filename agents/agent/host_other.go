//go:build !wasip1

package agent

// Outside of WebAssembly there is no host, so these functions panic.

const noHost = "this program is an agent: build it with GOOS=wasip1 GOARCH=wasm, and send it with \"pyro-cluster agent send\""

func about() int32                      { panic(noHost) }
func state() int32                      { panic(noHost) }
func save(string) int32                 { panic(noHost) }
func call(string, string, string) int32 { panic(noHost) }
func goTo(string, string) int32         { panic(noHost) }
func stay(string, int64) int32          { panic(noHost) }
func end(string) int32                  { panic(noHost) }
func reply(string) int32                { panic(noHost) }
func refuse(string) int32               { panic(noHost) }
func take(*byte)                        { panic(noHost) }
