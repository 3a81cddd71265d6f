package model

import "strings"

// ManagedBySkep reports whether the API is that of a swarm's manager that runs skep daemon.
func (v *View) ManagedBySkep() bool { return v.Kind == Swarm && strings.HasPrefix(v.Server, "skep") }
