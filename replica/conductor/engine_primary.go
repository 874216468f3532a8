package conductor

// newPrimary returns the engine of [ModePrimary].
func newPrimary(a *assignment) engine { return newActive(a) }
