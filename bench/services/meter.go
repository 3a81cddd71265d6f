package services

import (
	"cmp"
	"context"
	"path/filepath"
	"time"

	"github.com/prometheus/procfs"

	"github.com/skep/skep/bench/labswarm"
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
	swarm  *labswarm.Swarm
	began  time.Time
	busy   time.Duration
	before map[int]labswarm.Process
}

func startMeter(s *labswarm.Swarm) (m meter, err error) {
	m.swarm = s
	if m.before, err = s.Processes(); err != nil {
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
	now, err := m.swarm.Processes()
	s.cpu[rest] = busy - m.busy
	for pid, p := range now {
		args, _ := p.CmdLine() // empty if the process has ended
		if len(args) == 0 || kindOf(args) == rest {
			continue
		}
		k, used := kindOf(args), p.Processor-m.before[pid].Processor
		s.cpu[k] += used
		s.cpu[rest] -= used
		memory, _ := p.ProcSMapsRollup() // zero if the process has ended
		s.memory[k] += int64(memory.Pss)
	}
	return s, err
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

// busyTime returns how long the host's processors have worked.
func busyTime() (time.Duration, error) {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return 0, err
	}
	stat, err := proc.Stat()
	cpu := stat.CPUTotal
	return time.Duration((cpu.User + cpu.Nice + cpu.System + cpu.IRQ + cpu.SoftIRQ) * float64(time.Second)), err
}
