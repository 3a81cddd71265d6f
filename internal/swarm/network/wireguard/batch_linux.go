package wireguard

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/tun"
)

const (
	// virtioHeaderSize is the size of the header before each packet of the interface. Without offloads
	// it has no information.
	virtioHeaderSize = 10

	// safeSize is the size up to which an encrypted packet fits on any path.
	safeSize = 512

	// unbatchedTime is how long packets are read one by one after the backlog has stalled. wireguard-go
	// keeps 128 batches for each peer without a session, so these must be small.
	unbatchedTime = 250 * time.Millisecond
)

// batchingTUN reads all packets that wait at the interface as one batch.
//
// wireguard-go is fast only with batches: it hands them from goroutine to goroutine, and sends each
// with one system call. By itself it makes them only of large TCP and UDP packets, which it splits. But
// all packets here are VXLAN, which the kernel splits before they reach the interface.
type batchingTUN struct {
	tun.Device
	file              syscall.RawConn
	outbound, inbound *backlog
	merge             bool      // whether Write may pass several packets to the kernel as one
	unbatchedUntil    time.Time // only used by Read, which one goroutine calls
}

// limitedBind is the UDP socket of a batchingTUN: the other end of its backlogs.
type limitedBind struct {
	conn.Bind
	outbound, inbound *backlog
}

// withBatches wraps the interface and the socket of a device.
func withBatches(packets tun.Device, socket conn.Bind) (tun.Device, conn.Bind, error) {
	file, err := packets.File().SyscallConn()
	if err != nil {
		return nil, nil, err
	}
	// The kernel then passes only complete packets. It still accepts the merged ones of Write.
	var refused error
	err = file.Control(func(fd uintptr) { refused = unix.IoctlSetInt(int(fd), unix.TUNSETOFFLOAD, 0) })
	if err := errors.Join(err, refused); err != nil {
		return nil, nil, fmt.Errorf("switch offloads off: %w", err)
	}
	var kernel unix.Utsname
	if err := unix.Uname(&kernel); err != nil {
		return nil, nil, fmt.Errorf("read the kernel's release: %w", err)
	}
	merge := splitsForTunnels(unix.ByteSliceToString(kernel.Release[:]))
	outbound, inbound := newBacklog(), newBacklog()
	return &batchingTUN{Device: packets, file: file, outbound: outbound, inbound: inbound, merge: merge},
		&limitedBind{Bind: socket, outbound: outbound, inbound: inbound}, nil
}

// Read blocks until there is a packet, and never waits for further ones.
func (t *batchingTUN) Read(buffers [][]byte, sizes []int, offset int) (int, error) {
	if t.outbound.waitForRoom() {
		t.unbatchedUntil = time.Now().Add(unbatchedTime)
	}
	if time.Now().Before(t.unbatchedUntil) {
		return t.readWaiting(buffers[:1], sizes, offset)
	}
	count, err := t.readWaiting(buffers, sizes, offset)
	t.outbound.add(buffers[:count])
	return count, err
}

func (t *batchingTUN) readWaiting(buffers [][]byte, sizes []int, offset int) (count int, err error) {
	closed := t.file.Read(func(fd uintptr) (done bool) {
		for ; count < len(buffers); count++ {
			n, failure := unix.Read(int(fd), buffers[count][offset-virtioHeaderSize:])
			if errors.Is(failure, unix.EAGAIN) {
				return count > 0
			}
			if failure != nil {
				err = failure
				break
			}
			sizes[count] = n - virtioHeaderSize
		}
		return true
	})
	if closed != nil || errors.Is(err, unix.EBADFD) { // the latter if the interface was removed
		return count, os.ErrClosed
	}
	return count, err
}

// Write passes decrypted packets to the kernel.
func (t *batchingTUN) Write(buffers [][]byte, offset int) (int, error) {
	t.inbound.remove(buffers)
	if t.merge {
		return t.Device.Write(buffers, offset)
	}
	var total int
	var failures error
	for i := range buffers {
		n, err := t.Device.Write(buffers[i:i+1], offset)
		total, failures = total+n, errors.Join(failures, err)
	}
	return total, failures
}

// splitsForTunnels reports whether a release of Linux is known to split merged UDP packets before they
// reach a VXLAN device. Before 6.9, the device may take them for one packet.
func splitsForTunnels(release string) bool {
	var major, minor int
	if _, err := fmt.Sscanf(release, "%d.%d", &major, &minor); err != nil {
		return false
	}
	return major > 6 || major == 6 && minor >= 9
}

// Send sends encrypted packets to a peer.
func (b *limitedBind) Send(buffers [][]byte, to conn.Endpoint) error {
	b.outbound.remove(buffers)
	// The kernel merges a packet with the larger ones before it, and a virtual link keeps them so. Where large
	// packets are dropped, the small one would be lost too, and probes would not show that size is the cause.
	first := 0
	for i := 1; i < len(buffers); i++ {
		if len(buffers[i-1]) > safeSize && len(buffers[i]) <= safeSize {
			if err := b.sendBatch(buffers[first:i], to); err != nil {
				return err
			}
			first = i
		}
	}
	return b.sendBatch(buffers[first:], to)
}

func (b *limitedBind) sendBatch(buffers [][]byte, to conn.Endpoint) error {
	err := b.Bind.Send(buffers, to)
	tooLarge := errors.Is(err, unix.EMSGSIZE) || errors.Is(err, unix.EINVAL) // the latter on older kernels
	if !tooLarge || len(buffers) == 1 {
		return err
	}
	// The kernel fragments only packets that are sent alone. The peer drops those that it already has.
	for i := range buffers {
		if err := b.Bind.Send(buffers[i:i+1], to); err != nil {
			return err
		}
	}
	return nil
}

// Open opens the sockets. They are not read while the inbound backlog is full.
func (b *limitedBind) Open(port uint16) ([]conn.ReceiveFunc, uint16, error) {
	receivers, port, err := b.Bind.Open(port)
	for i, receive := range receivers {
		receivers[i] = func(buffers [][]byte, sizes []int, from []conn.Endpoint) (int, error) {
			b.inbound.waitForRoom()
			count, err := receive(buffers, sizes, from)
			b.inbound.add(buffers[:count])
			return count, err
		}
	}
	return receivers, port, err
}
