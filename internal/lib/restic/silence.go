package restic

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
)

// No command has a limit on its duration: a first upload may take days, and a first list many minutes. A command fails when
// restic has been silent for too long. restic reports no progress for most commands, so the kernel's counters stand in for that.

const (
	// answerPatience is for the commands that move little data. Newer releases of restic would retry for 15 minutes.
	answerPatience = time.Minute
	// transferPatience lets the other commands outlast those retries.
	transferPatience = 20 * time.Minute

	sampleInterval = 5 * time.Second
	// restic is silent until it has moved minBytes, or has computed for minTicks of 10 ms. Retries and locks take less.
	minBytes = 32 << 10
	minTicks = 100
)

// activity is all that a process has done so far.
type activity struct{ bytes, ticks int64 }

// awaitSilence returns true once the process has been silent for too long, and false when ctx is done. A process without
// counters is never silent.
func (job command) awaitSilence(ctx context.Context, sample func() (activity, error)) bool {
	var last activity
	lastTime := time.Now()
	for backoff.Sleep(ctx, sampleInterval) == nil {
		now, err := sample()
		isExcused := err != nil || job.waitsForSkep != nil && job.waitsForSkep.Load()
		if isExcused || now.bytes-last.bytes >= minBytes || now.ticks-last.ticks >= minTicks {
			last = now
			lastTime = time.Now()
		}
		if time.Since(lastTime) >= job.patience {
			return true
		}
	}
	return false
}

// activityOf adds up the counters of a process and its children: the program restic may be a script that starts the real one.
func activityOf(pid int) (activity, error) {
	sum, err := countersOf(pid)
	children, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", pid)) // not all kernels have it
	for field := range strings.FieldsSeq(string(children)) {
		child, _ := strconv.Atoi(field)
		if more, err := activityOf(child); err == nil { // it may have ended
			sum = activity{sum.bytes + more.bytes, sum.ticks + more.ticks}
		}
	}
	return sum, err
}

// countersOf reads the counters of one process. Only Linux has them.
func countersOf(pid int) (a activity, _ error) {
	transfers, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	if err != nil {
		return a, err
	}
	var read, written int64
	if _, err := fmt.Sscanf(string(transfers), "rchar: %d\nwchar: %d", &read, &written); err != nil {
		return a, err
	}
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return a, err
	}
	const userTime = 11 // the index among the fields after the name of the program
	fields := strings.Fields(string(stat[strings.LastIndex(string(stat), ")")+1:]))
	if len(fields) <= userTime {
		return a, fmt.Errorf("the status of process %d is too short", pid)
	}
	ticks, err := strconv.ParseInt(fields[userTime], 10, 64)
	return activity{read + written, ticks}, err
}
