//go:build !linux

package main

const detach = 0
