package main

import "errors"

// conditionsValue is the value of --slo.  Each use of the flag adds its conditions.
type conditionsValue struct{ text *string }

// Set implements pflag.Value.
func (v conditionsValue) Set(conditions string) error {
	if *v.text != "" && conditions != "" {
		*v.text += ","
	}
	*v.text += conditions
	return nil
}

// String implements pflag.Value.
func (v conditionsValue) String() string { return *v.text }

// Type implements pflag.Value.
func (conditionsValue) Type() string { return "string" }

// singleValue is the value of a flag that looks as if it could be repeated, as --fault can.  It refuses a second
// value, since the run would test less than the user has asked for.
type singleValue struct {
	text   *string
	remedy string // how to ask for several things
	isSet  bool
}

// Set implements pflag.Value.
func (v *singleValue) Set(text string) error {
	if v.isSet {
		return errors.New("the flag is given twice: " + v.remedy)
	}
	*v.text, v.isSet = text, true
	return nil
}

// String implements pflag.Value.
func (v *singleValue) String() string { return *v.text }

// Type implements pflag.Value.
func (*singleValue) Type() string { return "string" }
