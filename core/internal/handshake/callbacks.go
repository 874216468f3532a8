package handshake

import (
	"cmp"
	"crypto/tls"
)

// Config returns the configuration for [Server].  Its callbacks get the accepted socket as
// ClientHelloInfo.Conn, as they do from tls.Server, since programs assert its type.
//
// Each handshake still runs with the given configuration, whose ticket keys a program may rotate.
func Config(given *tls.Config) *tls.Config {
	front := given.Clone()
	front.GetEncryptedClientHelloKeys = withSocket(given.GetEncryptedClientHelloKeys)
	choose := withSocket(func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		chosen := given
		if given.GetConfigForClient != nil {
			forClient, err := given.GetConfigForClient(hello)
			if err != nil {
				return nil, err
			}
			chosen = cmp.Or(forClient, given)
		}
		if chosen.GetCertificate != nil {
			chosen = chosen.Clone()
			chosen.GetCertificate = withSocket(chosen.GetCertificate)
		}
		return chosen, nil
	})
	front.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		paced, isPaced := hello.Conn.(*pacedConn)
		chosen, err := choose(hello)
		if isPaced {
			paced.chosen = chosen
		}
		return chosen, err
	}
	return front
}

// IsUnchanged reports whether front, which is from [Config], would still choose the configuration with
// which tc has done its handshake.  It is false if a callback supplies or verifies a certificate.
func IsUnchanged(front *tls.Config, tc *tls.Conn) bool {
	paced, isPaced := tc.NetConn().(*pacedConn)
	if !isPaced || paced.chosen == nil {
		return false
	}
	if c := paced.chosen; c.GetCertificate != nil || c.VerifyConnection != nil || c.VerifyPeerCertificate != nil {
		return false
	}
	defer func() { _ = recover() }() // The program's callback may need a real client's hello.
	chosen, err := front.GetConfigForClient(&tls.ClientHelloInfo{ServerName: tc.ConnectionState().ServerName, Conn: paced.Conn})
	return err == nil && chosen == paced.chosen
}

// withSocket hides pacedConn from a callback, which may be nil.
func withSocket[T any](callback func(*tls.ClientHelloInfo) (T, error)) func(*tls.ClientHelloInfo) (T, error) {
	if callback == nil {
		return nil
	}
	return func(hello *tls.ClientHelloInfo) (T, error) {
		paced, isPaced := hello.Conn.(*pacedConn)
		if isPaced {
			hello.Conn = paced.Conn
		}
		return callback(hello)
	}
}
