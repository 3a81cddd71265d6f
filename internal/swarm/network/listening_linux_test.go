package network

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"runtime"
	"slices"
	"testing"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
)

func TestListening_findsOnlyPortsThatOthersCanReach(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("network namespaces need root")
	}
	var errs []error
	keep := func(socket io.Closer, err error) {
		if errs = append(errs, err); err == nil {
			t.Cleanup(func() { _ = socket.Close() })
		}
	}
	created := make(chan netns.NsHandle)
	go func() {
		runtime.LockOSThread() // the thread ends with this goroutine
		ns, err := netns.New()
		defer func() { created <- ns }()
		if keep(&ns, err); err != nil {
			return
		}
		errs = append(errs, netlink.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: 1}}))
		keep(net.Listen("tcp4", ":80"))
		keep(net.Listen("tcp", ":81"))
		keep(net.Listen("tcp", "127.0.0.1:82"))
		keep(net.Dial("tcp", "127.0.0.1:80"))
		keep(net.ListenPacket("udp4", ":53"))
		keep(net.ListenPacket("udp", ":54"))
		keep(net.ListenPacket("udp", "127.0.0.1:55"))
		keep(net.Dial("udp", "127.0.0.1:53"))
	}()
	sandbox := fmt.Sprint("/proc/self/fd/", int(<-created))
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	for protocol, want := range map[string][]uint16{"tcp": {80, 81}, "udp": {53, 54}} {
		ports, err := new(DataPlane).Listening(sandbox, protocol)
		if got := slices.Sorted(maps.Keys(ports)); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %v, %v, want %v", protocol, got, err, want)
		}
	}
}
