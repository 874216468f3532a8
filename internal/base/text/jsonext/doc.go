// Package jsonext adds what encoding/json lacks: it forwards a number exactly as it was written.
package jsonext
