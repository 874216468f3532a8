// Package dial establishes connections, for both ends: TLS, the payloads of CONNECT and its answers,
// and the address that a server advertises.
package dial
