package jsonext

import "strconv"

// Number is the text of a float in JSON.  The JSON serializer writes it as it is, so that a
// receiver that wants a decimal gets the digits that a float64 lacks.  The gateway and the command line
// forward numbers this way.
type Number string

// MarshalPython returns the float, for the other serializers.
func (n Number) MarshalPython() (any, error) { return strconv.ParseFloat(string(n), 64) }

// ParseJSON reads JSON as core/python does with the option Ordered, but returns a Number for each
// float whose digits would change in a round trip.  core/python sets this variable, so that it need
// not export the function.
var ParseJSON func(data []byte) (any, error)
