// Package gatewayhook gives this module access to state that package gateway does not export.  Package
// gateway sets the variable when it is initialized.
package gatewayhook

// CutOff returns how many requests the Shutdown of a *gateway.Gateway has cut off.
var CutOff func(gateway any) int
