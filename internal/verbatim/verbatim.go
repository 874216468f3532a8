// Package verbatim lets the gateway and the command line pass on a number of JSON as it was written.
package verbatim

import "strconv"

// Number is the text of a float in JSON.  The JSON serializer writes it as it is, so that a
// receiver that wants a decimal gets the digits that a float64 lacks.
type Number string

// MarshalPython returns the float, for the other serializers.
func (n Number) MarshalPython() (any, error) { return strconv.ParseFloat(string(n), 64) }

// ParseJSON reads JSON as core/python does with the option Ordered, but returns a Number for each
// float that would be written with other digits.  That package sets it, and so need not export it.
var ParseJSON func(data []byte) (any, error)
