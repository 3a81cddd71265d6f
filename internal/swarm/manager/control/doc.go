// Package control implements the Control service, the administrators' API of a manager, on top of
// the store. It decides which requests are valid (validate has the rules), words the errors, and
// keeps keys from leaving the manager.
//
// It only stores changes; other packages carry them out: roles promotes, demotes and removes nodes,
// issuer issues certificates, orchestrator creates the tasks of services, and allocator assigns and
// releases addresses and ports.
//
// A change names the version of the object that it is based on. If the object has changed since,
// the error is Aborted, "update out of sequence". Reads are linearizable on every manager: they
// include every change that was acknowledged before. Without a majority of the managers neither
// reads nor writes are possible, and requests fail within a bounded time.
package control
