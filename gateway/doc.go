// Package gateway lets programs that do not speak Pyro call objects: by HTTP, with JSON.
//
// It has the addresses, parameters, headers and results of Pyro5's own gateway (the module
// Pyro5.utils.httpgateway), so that a program that uses Pyro5's gateway changes the host name and
// nothing else:
//
//	GET  /pyro/                       a page with the objects that can be called
//	GET  /pyro/NAME/METHOD?arg=text   a call, whose answer is the result in JSON
//	GET  /pyro/NAME/ATTRIBUTE         the value of an attribute
//	GET  /pyro/NAME/$meta             the names of the methods and attributes
//
// Pyro5's gateway does not have these:
//
//	POST /pyro/NAME/METHOD            arguments of any type: {"args": [1], "kwargs": {"a": 2}}
//	GET  /pyro/NAME/$openapi          a description of the object for tools (OpenAPI 3.1)
//
// Item streams arrive while their method runs, and results can be tables for spreadsheets.
// docs/operate/gateway.md has the details.  Besides the differences that it lists, /pyro redirects to /pyro/,
// and lookups are cached, so a name that has moved lags briefly.
//
// A [Gateway] is an http.Handler.  Every node serves one; programs can serve their own:
//
//	names, err := naming.NewClient([]string{"n1:9090", "n2:9090"}, naming.ClientOptions{})
//	...
//	g, err := gateway.New(names, gateway.Options{})
//	...
//	err = http.ListenAndServe("localhost:8080", g)
//
// A float parameter accepts the strings "NaN", "Infinity" and "-Infinity".  A client may choose its
// correlation id, a UUID, in the header X-Pyro-Correlation-Id.
//
// If an object has per-session instances, each request gets its own instance.
//
// Calls follow the retry rules of package failover.  A call that certainly did not run is retried
// at another server.  A call that may have run is retried only if its method's contract allows
// that.
package gateway
