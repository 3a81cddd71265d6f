// Package app is portable, but its dependency is not.
package app

import "github.com/skep/skep/test/typecheck/testdata/dependency"

// Run calls the dependency.
func Run() { dependency.Call() }
