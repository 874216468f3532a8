// Package calls tests generated code by calling it.  It is separate from package gen, so that the
// tests which regenerate that code do not depend on it.
package calls
