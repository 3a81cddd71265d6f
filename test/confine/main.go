//go:build linux

// Command confine runs a program with the system calls, address families and capabilities that a systemd unit allows:
//
//	confine POLICY PROGRAM [ARGUMENT...]
//
// POLICY is a file with a [policy.Policy] in JSON. The program replaces this process, and its children inherit the
// restrictions. A refused call fails as it does under systemd. Unlike there, a second process also reports it on
// standard error, so that a test notices it even if the program ignores the failure.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/skep/skep/test/confine/policy"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "confine:", err)
		os.Exit(1)
	}
}

// run acts as the reporter if there is no program among the arguments.
func run(args []string) error {
	if len(args) == 0 {
		return errors.New("usage: confine POLICY PROGRAM [ARGUMENT...]")
	}
	text, err := os.ReadFile(args[0])
	if err != nil {
		return err
	}
	var p policy.Policy
	if err := json.Unmarshal(text, &p); err != nil {
		return err
	}
	if len(args) == 1 {
		return report(unix.Stdin, p.CallNames)
	}
	program, err := exec.LookPath(args[1])
	if err != nil {
		return err
	}
	runtime.LockOSThread() // the restrictions apply only to this thread, which execve(2) keeps
	// A lab kills a program by killing its parent. It has asked for that signal too, but maybe for another thread.
	if err := unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL), 0, 0, 0); err != nil {
		return fmt.Errorf("tie the program to its parent: %w", err)
	}
	if err := dropCapabilities(p.Capabilities); err != nil {
		return err
	}
	listener, err := installFilter(filterOf(&p))
	if err != nil {
		return err
	}
	// The reporter must start from another thread: under the filter, it would wait for its own end.
	started := make(chan error)
	go func() { started <- startReporter(args[0], listener) }()
	if err := <-started; err != nil {
		return err
	}
	return unix.Exec(program, args[1:], os.Environ())
}

// dropCapabilities limits the capabilities that root has after the next execve(2).
func dropCapabilities(allowed []uint32) error {
	for capability := range uint32(unix.CAP_LAST_CAP + 1) {
		if slices.Contains(allowed, capability) {
			continue
		}
		err := unix.Prctl(unix.PR_CAPBSET_DROP, uintptr(capability), 0, 0, 0)
		if err != nil && !errors.Is(err, unix.EINVAL) { // an older kernel has fewer capabilities
			return fmt.Errorf("drop capability %d: %w", capability, err)
		}
	}
	return nil
}

// Offsets in the kernel's struct seccomp_data.
const (
	callOffset          = 0
	firstArgumentOffset = 16 // its lower half, on a little-endian machine
)

// filterOf returns a seccomp filter that passes all refused calls to the reporter.
func filterOf(p *policy.Policy) []unix.SockFilter {
	const skipUnlessEqual = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
	load := func(offset uint32) unix.SockFilter {
		return unix.SockFilter{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: offset}
	}
	allowOnly := func(offset uint32, values []uint32) []unix.SockFilter {
		steps := []unix.SockFilter{load(offset)}
		for _, value := range values {
			steps = append(steps,
				unix.SockFilter{Code: skipUnlessEqual, K: value, Jf: 1},
				unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW})
		}
		return append(steps, unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF})
	}
	families := allowOnly(firstArgumentOffset, p.AddressFamilies)
	ifSocket := []unix.SockFilter{load(callOffset), {Code: skipUnlessEqual, K: unix.SYS_SOCKET, Jf: uint8(len(families))}}
	return slices.Concat(ifSocket, families, allowOnly(callOffset, p.Calls))
}

// installFilter applies a filter to this thread, and returns the file that receives the refused calls.
func installFilter(filter []unix.SockFilter) (*os.File, error) {
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return nil, fmt.Errorf("forbid new privileges: %w", err)
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP,
		unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_NEW_LISTENER, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return nil, fmt.Errorf("install the filter: %w", errno)
	}
	return os.NewFile(fd, "seccomp"), nil
}

func startReporter(policyFile string, listener *os.File) error {
	reporter := exec.Command("/proc/self/exe", policyFile) //nolint:noctx // it ends with the program
	reporter.Stdin = listener
	reporter.Stderr = os.Stderr
	return reporter.Start()
}
