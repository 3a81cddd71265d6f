package process

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// Usage is what a process has used since its start.
type Usage struct {
	Processor          time.Duration // of all its threads
	Children           time.Duration // the processor time of its children that have ended
	Memory, PeakMemory int64         // resident bytes
}

// tick is the unit of times in /proc.
const tick = 10 * time.Millisecond

// UsageOf returns the usage of any process.
func UsageOf(pid int) (Usage, error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return Usage{}, err
	}
	stat, statErr := p.Stat()
	status, statusErr := p.NewStatus()
	// Ticks are too coarse for idle processes. This is the clock that clock_getcpuclockid(3) returns.
	var clock unix.Timespec
	clockErr := unix.ClockGettime(int32(^pid<<3|2), &clock)
	return Usage{
		Processor: time.Duration(clock.Nano()), Children: time.Duration(stat.CUTime+stat.CSTime) * tick,
		Memory: int64(status.VmRSS), PeakMemory: int64(status.VmHWM),
	}, errors.Join(statErr, statusErr, clockErr)
}

// MiB converts bytes to MiB.
func MiB(size int64) float64 { return float64(size) / (1 << 20) }

// Machine describes the machine that runs this program.
func Machine() string {
	model := runtime.GOARCH
	if proc, err := procfs.NewDefaultFS(); err == nil {
		if all, err := proc.CPUInfo(); err == nil && len(all) > 0 {
			model = cmp.Or(all[0].ModelName, model)
		}
	}
	kernel, _ := os.ReadFile("/proc/sys/kernel/osrelease")
	return fmt.Sprintf("%d processors (%s), %d GB of memory, Linux %s, %s",
		runtime.NumCPU(), model, MachineMemory()/1e9, strings.TrimSpace(string(kernel)), runtime.Version())
}

// MachineMemory returns the machine's memory in bytes.
func MachineMemory() int64 {
	var info unix.Sysinfo_t
	_ = unix.Sysinfo(&info) // fails only for an invalid pointer
	return int64(info.Totalram) * int64(info.Unit)
}

// LoadAverage returns the machine's load averages over 1, 5 and 15 minutes.
func LoadAverage() string {
	text, _ := os.ReadFile("/proc/loadavg")
	return strings.Join(strings.Fields(string(text) + " ? ? ?")[:3], " ")
}
