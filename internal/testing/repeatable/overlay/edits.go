package main

import (
	"fmt"
	"strings"
)

// edit replaces a piece of one line, which must occur exactly once in the file.
type edit struct {
	file     string
	old, new string
}

// linkToRand is how packages of the standard library get the runtime's random numbers.
const linkToRand = "//go:linkname runtime_rand runtime.rand"

// toolchainEdits change files in GOROOT/src. The functions that they call are in runtime.go.txt.
var toolchainEdits = []edit{
	// Maps have the same order in each process. The original rand gets another name.
	{"internal/runtime/maps/runtime.go", "bootstrapRand runtime.bootstrapRand", "bootstrapRand runtime.seededHashKey"},
	{"runtime/rand.go", "func rand() uint64 {", `func rand() uint64 { return seededHash() }

//go:nosplit
//go:linkname unseededRand
func unseededRand() uint64 {`},

	// Processes with the same seed need different names for temporary files.
	{"os/tempfile.go", linkToRand, "//go:linkname runtime_rand runtime.unseededRand"},

	// The seed determines math/rand, the order of select cases, and that of timers that are due at once.
	{"math/rand/rand.go", linkToRand, "//go:linkname runtime_rand runtime.seededNext"},
	{"math/rand/v2/rand.go", linkToRand, "//go:linkname runtime_rand runtime.seededNext"},
	{"runtime/select.go", "j := cheaprandn(uint32(norder + 1))", "j := uint32(seededNext() % uint64(norder+1))"},
	{"runtime/time.go", "t.rand = cheaprand()", "t.rand = uint32(seededNext())"},

	// A select starts its timers in the order in which it tries its cases, not by their channels' addresses.
	{"runtime/select.go", "\tblockTimerChan(c)", ""},
	{"runtime/select.go", "// pass 2 - enqueue on all chans", `for _, i := range pollorder {
		if c := scases[i].c; c.timer != nil {
			blockTimerChan(c)
		}
	}`},

	// A goroutine runs until it blocks, however long it computes or is in a system call.
	{"runtime/proc.go", "if retake(now) != 0 {", "if now >= seeded.deadline && retake(now) != 0 {"},

	// Goroutines outside the bubble, which real time wakes, do not displace the one that is to run next.
	{"runtime/proc.go", "if !haveSysmon && next {", "if next && (!haveSysmon || seeded.active && gp.bubble == nil) {"},

	// When the global queue has its turn does not depend on how much the process has scheduled before.
	{"runtime/proc.go", "if pp.schedtick%61 == 0 &&", "if !seeded.active && pp.schedtick%61 == 0 &&"},

	// A mutex changes its order once a goroutine has waited for a millisecond, which must not be a real one.
	{"runtime/sema.go", "return nanotime()", "return seededNanotime()"},
}

// enable connects the package repeatable to the changed runtime. Its file is relative to the module's root.
var enable = edit{
	"internal/testing/repeatable/repeatable.go",
	"var setRuntimeSeed func(seed uint64, active bool)",
	"var setRuntimeSeed = runtime.SetRepeatableSeed",
}

// apply returns source with the edit.
func (e edit) apply(source string) (string, error) {
	if n := strings.Count(source, e.old); n != 1 {
		return "", fmt.Errorf("%s has %q %d times instead of once; "+
			"adapt internal/testing/repeatable/overlay/edits.go to this version of Go", e.file, e.old, n)
	}
	return strings.Replace(source, e.old, e.new, 1), nil
}
