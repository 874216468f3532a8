package main

import (
	"os"
)

var passedSignals []os.Signal // there are none
