package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lib/backoff"
)

// kind is a kind of process.
type kind int

const (
	orchestrator kind = iota // skep daemon or Nomad; swarm mode is a part of dockerd
	dockerd
	containerd
	rest // everything else on the host: shims, runc, iptables, the containers, the kernel's threads
	kinds
)

// sample is one measurement.
type sample struct {
	took   time.Duration
	cpu    [kinds]time.Duration
	memory [kinds]int64 // at the end, in bytes; shared pages count once. It is 0 for rest.
}

// meter measures from its start on.
type meter struct {
	lab    *lab.Lab
	began  time.Time
	busy   time.Duration
	before map[string]process
}

// process is a process in a machine of the lab, of another kind than rest.
type process struct {
	kind kind
	cpu  time.Duration
}

func startMeter(l *lab.Lab) (m meter, err error) {
	m.lab = l
	if m.before, err = processes(l); err != nil {
		return m, err
	}
	m.busy, err = busyTime()
	m.began = time.Now()
	return m, err
}

// awaitQuiet waits until the host has used less than a third of one processor for a second, so that a row does not
// pay for the start of the cluster, or for the row before it. It gives up after ten seconds.
func awaitQuiet(ctx context.Context) error {
	for range 10 {
		before, err := busyTime()
		if err := cmp.Or(err, backoff.Sleep(ctx, time.Second)); err != nil {
			return err
		}
		if after, err := busyTime(); err != nil || after-before < time.Second/3 {
			return err
		}
	}
	return nil
}

// read returns the sample up to now. The time of processes that have ended counts as rest.
func (m meter) read() (sample, error) {
	s := sample{took: time.Since(m.began)}
	busy, err := busyTime()
	if err != nil {
		return s, err
	}
	now, err := processes(m.lab)
	s.cpu[rest] = busy - m.busy
	for dir, p := range now {
		used := p.cpu - m.before[dir].cpu
		s.cpu[p.kind] += used
		s.cpu[rest] -= used
		s.memory[p.kind] += proportionalSize(dir)
	}
	return s, err
}

// processes returns the lab's processes by their directory in /proc.
func processes(l *lab.Lab) (map[string]process, error) {
	statuses, err := l.Status()
	if err != nil {
		return nil, err
	}
	inLab := map[string]bool{}
	for _, s := range statuses {
		if namespace, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/pid", s.PID)); err == nil {
			inLab[namespace] = true
		}
	}
	dirs, err := filepath.Glob("/proc/[0-9]*")
	all := map[string]process{}
	for _, dir := range dirs { // a process that ends meanwhile has no files
		if namespace, _ := os.Readlink(dir + "/ns/pid"); !inLab[namespace] {
			continue
		}
		command, _ := os.ReadFile(dir + "/cmdline")
		stat, _ := os.ReadFile(dir + "/stat")
		if k := kindOf(strings.Split(string(command), "\x00")); k != rest {
			all[dir] = process{k, processTime(string(stat))}
		}
	}
	return all, err
}

func kindOf(args []string) kind {
	switch name := filepath.Base(args[0]); {
	case name == "dockerd":
		return dockerd
	case name == "containerd":
		return containerd
	case len(args) > 1 && (args[1] == "daemon" || args[1] == "agent"):
		return orchestrator
	}
	return rest
}

// processTime returns the user and system time in /proc/PID/stat.
func processTime(stat string) time.Duration {
	const utime, stime = 11, 12 // counted after the name, which may have spaces
	return sumTicks(strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:]), utime, stime)
}

// busyTime returns how long the host's processors have worked.
func busyTime() (time.Duration, error) {
	const user, nice, system, irq, softirq = 1, 2, 3, 6, 7
	stat, err := os.ReadFile("/proc/stat")
	return sumTicks(strings.Fields(string(stat)), user, nice, system, irq, softirq), err
}

func sumTicks(fields []string, indexes ...int) (sum time.Duration) {
	const tick = 10 * time.Millisecond
	for _, i := range indexes {
		if i < len(fields) {
			ticks, _ := strconv.Atoi(fields[i])
			sum += time.Duration(ticks) * tick
		}
	}
	return sum
}

// proportionalSize returns the PSS of a process in bytes, or 0 if it has ended.
func proportionalSize(dir string) int64 {
	rollup, _ := os.ReadFile(dir + "/smaps_rollup")
	_, value, _ := strings.Cut(string(rollup), "\nPss:")
	var kiB int64
	_, _ = fmt.Sscan(value, &kiB)
	return kiB << 10
}
