package main

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skep/skep/bench/figures"
	"github.com/skep/skep/bench/process"
)

// The packages that all scenarios share are tested here, which saves linking a test binary for each.

func TestQuantile_ofFewAndOfMany(t *testing.T) {
	hundred := make([]int, 100)
	for i := range hundred {
		hundred[i] = i + 1
	}
	for _, c := range []struct {
		of    []int
		share float64
		want  int
	}{{[]int{7}, 0.5, 7}, {[]int{7}, 0.99, 7}, {[]int{3, 1, 2}, 0.5, 2}, {hundred, 0.99, 100}, {hundred, 0, 1}} {
		if got := figures.Quantile(c.of, c.share); got != c.want {
			t.Errorf("%v of %d values: got %d, want %d", c.share, len(c.of), got, c.want)
		}
	}
}

func TestUsageOf_agreesWithGetrusage(t *testing.T) {
	own := func() time.Duration {
		var usage syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
			t.Fatal(err)
		}
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	least := own()
	u, err := process.UsageOf(os.Getpid())
	most := own() + time.Millisecond // getrusage rounds down
	if err != nil || u.Memory == 0 || u.Processor < least || u.Processor > most {
		t.Errorf("got %+v, %v; want memory, and a processor time from %s to %s", u, err, least, most)
	}
}

func TestAwaitLine_failsWithTheOutputOfAProcessThatExits(t *testing.T) {
	p, err := process.Start(exec.Command("sh", "-c", "echo port $((79+1)) is in use; exit 3"), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	_, err = p.AwaitLine(t.Context(), "serving")
	if _, exited := errors.AsType[*exec.ExitError](err); !exited || !strings.Contains(err.Error(), "port 80 is in use") {
		t.Errorf("got %v, want the exit status and the output", err)
	}
}
