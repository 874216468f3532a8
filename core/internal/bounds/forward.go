// Package bounds forwards to package limits.
package bounds

import "github.com/pyro-cluster/pyro-cluster/core/internal/limits"

// See package limits.
const (
	Depth       = limits.Depth
	Values      = limits.Values
	PooledBytes = limits.PooledBytes
)

// See package limits.
var (
	ErrTooDeep   = limits.ErrTooDeep
	ErrTooMany   = limits.ErrTooMany
	ErrTruncated = limits.ErrTruncated
	ErrTrailing  = limits.ErrTrailing
	ErrNotUTF8   = limits.ErrNotUTF8
	ErrNoRequest = limits.ErrNoRequest
)

// IsUTF8 is [limits.IsUTF8].
func IsUTF8(b []byte) bool { return limits.IsUTF8(b) }

// IsUTF8String is [limits.IsUTF8String].
func IsUTF8String(s string) bool { return limits.IsUTF8String(s) }

// IsGraphicASCII is [limits.IsGraphicASCII].
func IsGraphicASCII(s string) bool { return limits.IsGraphicASCII(s) }
