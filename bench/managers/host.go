package managers

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"runtime/debug"
	"syscall"

	"github.com/prometheus/procfs"

	"github.com/skep/skep/bench/process"
)

// collectRarely lets this process use up to three quarters of the machine's memory to save garbage
// collections. They stall all simulated nodes at once, which real ones never do.
func collectRarely() {
	debug.SetMemoryLimit(process.MachineMemory() / 4 * 3)
	debug.SetGCPercent(-1) // which also ends the collection every two minutes
}

// nodesNice is the nice value of simulated nodes. It gives them nine times the share of a manager.
const nodesNice = -10

// takePriority lets this process run before the managers. Real nodes have processors of their own, so they never
// miss a heartbeat because a manager is busy.
func takePriority() error {
	threads, err := procfs.AllThreads(os.Getpid())
	for _, thread := range threads { // later threads inherit the value
		err = cmp.Or(err, syscall.Setpriority(syscall.PRIO_PROCESS, thread.PID, nodesNice))
	}
	return err
}

// networkDevice is the name of a network device of this machine.
type networkDevice string

// deviceTo returns the device through which this machine reaches an address.
func deviceTo(addr string) (networkDevice, error) {
	conn, err := net.Dial("udp", addr) // sends nothing
	if err != nil {
		return "", err
	}
	defer conn.Close()
	own := conn.LocalAddr().(*net.UDPAddr).IP
	devices, err := net.Interfaces()
	if err != nil {
		return "", err
	}
	for _, d := range devices {
		addrs, _ := d.Addrs()
		for _, a := range addrs {
			if n, ok := a.(*net.IPNet); ok && (n.IP.Equal(own) || own.IsLoopback() && n.IP.IsLoopback()) {
				return networkDevice(d.Name), nil
			}
		}
	}
	return "", fmt.Errorf("no network device has %s, which leads to %s", own, addr)
}

// bytes returns the number of bytes sent and received.
func (w networkDevice) bytes() (int64, error) {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return 0, err
	}
	devices, err := proc.NetDev()
	if err != nil {
		return 0, err
	}
	d, there := devices[string(w)]
	if !there {
		return 0, fmt.Errorf("the network device %s no longer exists", string(w))
	}
	if w == "lo" { // on loopback, every sent byte is also received
		return int64(d.RxBytes), nil
	}
	return int64(d.RxBytes + d.TxBytes), nil
}
