// Package buffers forwards to package bufpool.
package buffers

import "github.com/pyro-cluster/pyro-cluster/core/internal/bufpool"

// GetLarge is [bufpool.GetLarge].
func GetLarge(n int) []byte { return bufpool.GetLarge(n) }

// KeepLarge is [bufpool.KeepLarge].
func KeepLarge(b []byte) []byte { return bufpool.KeepLarge(b) }

// KeepSmall is [bufpool.KeepSmall].
func KeepSmall(b []byte) []byte { return bufpool.KeepSmall(b) }

// Grown is [bufpool.Grown].
func Grown(b []byte, n int) []byte { return bufpool.Grown(b, n) }
