// Package leaktest fails a package's tests when they leave goroutines behind.
package leaktest

import (
	"fmt"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"
)

// maxWait is for goroutines that never end, not for slow machines: goleak alone waits
// less than half a second, which is not enough where others use the processors.
const maxWait = time.Minute

// Main runs the tests, waits until what they started has ended, and exits.
func Main(m *testing.M, options ...goleak.Option) {
	code := m.Run()
	if code == 0 {
		if err := settled(maxWait, options...); err != nil {
			fmt.Fprintf(os.Stderr, "all tests have passed, but goroutines are left: %v\n", err)
			code = 1
		}
	}
	os.Exit(code)
}

// None fails a test that leaves goroutines behind; defer it.
func None(tb testing.TB, options ...goleak.Option) {
	tb.Helper()
	if err := settled(maxWait, options...); err != nil {
		tb.Error(err)
	}
}

// settled returns what is left once limit has passed, and nil as soon as nothing is.
func settled(limit time.Duration, options ...goleak.Option) error {
	for end := time.Now().Add(limit); ; {
		if err := goleak.Find(options...); err == nil || time.Now().After(end) {
			return err
		}
	}
}
