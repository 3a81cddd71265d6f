package simulation

import (
	"flag"
	"runtime/debug"
	"testing"

	"github.com/skep/skep/internal/testing/leaktest"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // simulations are short and produce much garbage
	flag.Parse()
	if *replay != 0 || *newLives > 0 { // only one test uses these flags
		if err := flag.Set("test.run", "^TestSwarm_keepsInvariantsAndConverges$"); err != nil {
			panic(err)
		}
	}
	leaktest.Main(m)
}
