package firewall

// This file knows the rules that earlier versions have left in the kernel.

// oldRule returns the rule that earlier versions of skep appended.
func oldRule() []string { return markedRule(comment, "ACCEPT") }
