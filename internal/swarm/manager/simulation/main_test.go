package simulation

import (
	"runtime/debug"
	"testing"

	"github.com/skep/skep/internal/testing/leaktest"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // simulations are short and produce much garbage
	leaktest.Main(m)
}
