package volumecopy

import (
	"context"
	"log/slog"
	"net"
	"runtime"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/skep/skep/internal/lib/faultlog"
)

func TestRun_reportsAFaultIfMincoreIsRefused(t *testing.T) {
	var journal faultlog.Journal
	server, err := NewServer(Config{
		Address: "unix:///engine", Dial: (&net.Dialer{}).DialContext, RunDir: t.TempDir(),
		Logger: journal.Logger(slog.New(slog.DiscardHandler)),
	})
	must(t, err)
	server.unreadable = "" // the check needs no capabilities
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	server.Run(ctx)
	if faults, _ := journal.Entries(); len(faults) > 0 {
		t.Fatalf("without a filter, the faults are %v", faults)
	}
	refuseMincore(t)
	server.Run(ctx)
	if faults, _ := journal.Entries(); len(faults) != 1 || !strings.Contains(faults[0].Text, "mincore") {
		t.Errorf("the faults are %v", faults)
	}
}

// refuseMincore lets mincore fail in the test's goroutine. Its thread ends with it.
func refuseMincore(t *testing.T) {
	t.Helper()
	runtime.LockOSThread()
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the call
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_MINCORE, Jf: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EPERM)},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	must(t, unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))
	_, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		t.Skipf("this kernel has no filters of system calls: %v", errno)
	}
}
