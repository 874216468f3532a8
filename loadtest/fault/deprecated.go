package fault

// Deprecated: Use [IsWord].
func ValidTarget(target string) bool { return IsWord(target) }
