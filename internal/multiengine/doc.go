// Package multiengine presents many engines as one. It assembles the packages below it, one for each
// part of Docker's API, around the state that they share (package state).
//
// The only persistent state is that of the containers to reschedule when their engine fails, in the
// configured store. A restarted manager reads everything else from the engines again.
//
// It does not know HTTP routes. Package dockerapi calls it and forwards requests to the engine that
// it returns.
package multiengine
