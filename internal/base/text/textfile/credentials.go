package textfile

import (
	"errors"
	"fmt"
	"os"
)

// MaxCredentialsBytes limits a file of secrets, passwords, keys or certificates.  It fits tens of
// thousands of users, or thirty times the CAs of an operating system.
const MaxCredentialsBytes = 8 << 20

// ReadCredentials is [os.ReadFile] for a file of at most [MaxCredentialsBytes].  It decodes nothing.
// Errors name the file.
func ReadCredentials(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	content, err := ReadAtMost(f, MaxCredentialsBytes)
	if errors.Is(err, ErrTooLarge) {
		return nil, fmt.Errorf("%s has more than %d MiB, the limit for secrets, keys and certificates", path, MaxCredentialsBytes>>20)
	}
	return content, err
}
