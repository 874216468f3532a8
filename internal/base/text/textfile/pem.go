package textfile

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"regexp"
)

// joinedBlocks matches the seam of two PEM files, the first of which lacked its final line ending.
var joinedBlocks = regexp.MustCompile(`(?m)^(-----END [^-\n]+-----)\x{feff}?(-----BEGIN )`)

// NormalizePEM prepares text for [encoding/pem.Decode], which silently skips a block that is
// indented or follows a byte order mark.  Text outside the blocks is a comment, and is not checked.
func NormalizePEM(b []byte) ([]byte, error) {
	b, err := normalize(b)
	if err != nil {
		return nil, err
	}
	var text []byte
	n, inBlock := 0, false
	for line := range bytes.Lines(b) {
		n++
		line = bytes.TrimFunc(line, IsSpace)
		if bytes.HasPrefix(line, []byte("-----")) {
			inBlock = bytes.Contains(line, []byte("-----BEGIN "))
		}
		if inBlock {
			if err := checkUTF8(n, line); err != nil {
				return nil, err
			}
		}
		text = append(append(text, line...), '\n')
	}
	return joinedBlocks.ReplaceAll(text, []byte("$1\n$2")), nil
}

// ReadPEM is [NormalizePEM] for a file.  Errors name the file.
func ReadPEM(path string) ([]byte, error) {
	b, err := ReadCredentials(path)
	if err != nil {
		return nil, err
	}
	if b, err = NormalizePEM(b); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return b, nil
}

// ReadKeyPair is [tls.LoadX509KeyPair] with [ReadPEM].
func ReadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := ReadPEM(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := ReadPEM(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}
