// Package jsonext adds what encoding/json lacks: it forwards a number exactly as it was written, and
// finds the fields of a type that encoding/json silently leaves out.
package jsonext
