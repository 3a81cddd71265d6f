// Package repeatable makes a seed determine all that happens in a testing/synctest bubble: the order of
// goroutines, of select cases, of timers that are due at once and of map entries, and the numbers of math/rand
// and crypto/rand.
//
// That needs changes to Go's runtime, which the program in the folder overlay derives from the installed
// toolchain. In a test binary that was built without them, this package does nothing.
//
// A seed repeats its run with the same code, version of Go and kind of processor, and without -race. The code
// in the bubble must not wait for anything outside it, except for files. It must not depend on the order of a
// map with pointers in its keys: that follows their addresses once the map has had more than eight entries.
package repeatable

import (
	"runtime"
	"runtime/debug"
	"testing"
	"testing/cryptotest"
)

// memoryLimit is the number of bytes at which garbage is collected during a run, which is then not repeatable.
const memoryLimit = 2 << 30

// setRuntimeSeed starts or ends a run in the runtime. It is nil without the overlay, which replaces this line.
var setRuntimeSeed func(seed uint64, active bool)

// Enabled reports whether the test binary was built with the overlay.
func Enabled() bool { return setRuntimeSeed != nil }

// Start makes seed determine the run of the next bubble. Call it before synctest.Test, and stop after that.
// It affects the whole process, so t must not be parallel.
//
// After a minute of real time, goroutines are preempted again, so that -timeout can end a run that hangs.
func Start(t *testing.T, seed uint64) (stop func()) {
	if !Enabled() {
		return func() {}
	}
	cryptotest.SetGlobalRandom(t, seed)
	processors := runtime.GOMAXPROCS(1)
	// The collector interrupts goroutines, empties pools and clears weak pointers, so it runs only between runs.
	percent := debug.SetGCPercent(-1)
	limit := debug.SetMemoryLimit(memoryLimit)
	runtime.GC()
	setRuntimeSeed(seed, true)
	return func() {
		setRuntimeSeed(0, false)
		debug.SetMemoryLimit(limit)
		debug.SetGCPercent(percent)
		runtime.GOMAXPROCS(processors)
	}
}
