//go:build !unix

package openfiles

func systemLimit() Limit { return 0 }
