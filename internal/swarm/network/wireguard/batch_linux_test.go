package wireguard

import (
	"errors"
	"net/netip"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun"
)

// batchReader is the interface of a host without a WireGuard device: the test reads from it.
type batchReader struct {
	*host
	packets tun.Device
}

func newBatchReader(t *testing.T) batchReader {
	t.Helper()
	r := batchReader{host: connect(t, "10.96.1.1")[0]}
	must(t, inside(r.ns, func() error {
		file, err := createTUN(wireName)
		if err != nil {
			return err
		}
		plain, _, err := tun.CreateUnmonitoredTUNFromFD(file)
		if err != nil {
			return err
		}
		r.packets, _, err = withBatches(plain, conn.NewStdNetBind())
		return errors.Join(err, enableIPv6(wireName))
	}))
	t.Cleanup(func() { _ = r.packets.Close() })
	link, err := r.links.LinkByName(wireName)
	must(t, err)
	must(t, (&Link{routes: r.links, index: link.Attrs().Index, public: r.key.PublicKey()}).configureAddress())
	return r
}

// queue sends packets into the interface.
func (r batchReader) queue(t *testing.T, count int) {
	t.Helper()
	socket := r.listen(t, netip.AddrPortFrom(netip.IPv6Unspecified(), 0))
	to := netip.AddrPortFrom(AddressOf(newKey(t).PublicKey()), vxlanPort)
	for range count {
		_, err := socket.WriteToUDPAddrPort([]byte(secret), to)
		must(t, err)
	}
}

// read returns the number of packets in the next batch.
func (r batchReader) read() (int, error) {
	return r.packets.Read(newBuffers(conn.IdealBatchSize), make([]int, conn.IdealBatchSize),
		device.MessageTransportHeaderSize)
}

func newBuffers(count int) [][]byte {
	buffers := make([][]byte, count)
	for i := range buffers {
		buffers[i] = make([]byte, 2000)
	}
	return buffers
}

func TestRead_returnsAllWaitingPackets(t *testing.T) {
	r := newBatchReader(t)
	r.queue(t, 40)
	if n, err := r.read(); n < 40 || err != nil { // the kernel may add its own
		t.Errorf("a batch of %d packets, want 40: %v", n, err)
	}
	must(t, r.packets.Close())
	if _, err := r.read(); !errors.Is(err, os.ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
}

func TestRead_returnsSinglePacketsIfNoneAreSent(t *testing.T) {
	r := newBatchReader(t)
	r.queue(t, maxBacklog+10)
	for read := 0; read < maxBacklog; {
		n, err := r.read()
		must(t, err)
		read += n
	}
	r.queue(t, 10)
	if n, err := r.read(); n != 1 || err != nil {
		t.Errorf("a batch of %d packets, want 1: %v", n, err)
	}
}

// capturedTUN records the sizes of the batches that are written to it.
type capturedTUN struct {
	tun.Device
	batches []int
}

func (c *capturedTUN) Write(buffers [][]byte, _ int) (int, error) {
	c.batches = append(c.batches, len(buffers))
	return len(buffers), nil
}

func TestWrite_mergesPacketsOnlyOnNewKernels(t *testing.T) {
	for release, want := range map[string][]int{
		"4.18.0-553.el8": {1, 1}, "6.8.0-45-generic": {1, 1}, "unknown": {1, 1}, "6.12.9+deb13": {2}, "7.0": {2},
	} {
		kernel := &capturedTUN{}
		packets := &batchingTUN{Device: kernel, inbound: newBacklog(), merge: splitsForTunnels(release)}
		if _, err := packets.Write(newBuffers(2), 0); err != nil || !slices.Equal(kernel.batches, want) {
			t.Errorf("%s: batches of %v, want %v: %v", release, kernel.batches, want, err)
		}
	}
}

type capturedBind struct {
	conn.Bind
	batches []int
}

func (c *capturedBind) Send(buffers [][]byte, _ conn.Endpoint) error {
	c.batches = append(c.batches, len(buffers))
	return nil
}

func TestSend_neverPutsASmallPacketBehindALargeOne(t *testing.T) {
	kernel := &capturedBind{}
	socket := &limitedBind{Bind: kernel, outbound: newBacklog()}
	small, large := make([]byte, 100), make([]byte, 1400)
	must(t, socket.Send([][]byte{small, large, large, small, small}, nil))
	if !slices.Equal(kernel.batches, []int{3, 2}) {
		t.Errorf("batches of %v, want 3 and 2", kernel.batches)
	}
}

func TestSend_fragmentsBatchesOnASmallUnderlay(t *testing.T) {
	h := connect(t, "10.96.1.1")[0]
	loopback, err := h.links.LinkByName("lo")
	must(t, err)
	must(t, h.links.LinkSetMTU(loopback, minMTU))
	peer := h.listen(t, netip.MustParseAddrPort("127.0.0.1:0"))
	socket := &limitedBind{Bind: conn.NewStdNetBind(), outbound: newBacklog()}
	must(t, inside(h.ns, func() error {
		_, _, err := socket.Open(wirePort)
		return err
	}))
	defer socket.Close()
	to, err := socket.ParseEndpoint(peer.LocalAddr().String())
	must(t, err)
	const size = minMTU + 32
	batch := [][]byte{make([]byte, size, 1<<16), make([]byte, size, 1<<16)} // with room to merge them
	must(t, socket.Send(batch, to))
	must(t, peer.SetReadDeadline(time.Now().Add(soon)))
	for range batch {
		if n, err := peer.Read(make([]byte, 1<<16)); n != size {
			t.Fatalf("received %d bytes, want %d: %v", n, size, err)
		}
	}
}

func TestBacklog_blocksUntilPacketsAreWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, buffers := newBacklog(), newBuffers(maxBacklog+2)
		b.add(buffers)
		go func() {
			for i := range 3 {
				<-time.After(stallTimeout - 1)
				b.remove(buffers[i : i+1])
			}
		}()
		start := time.Now()
		if stalled := b.waitForRoom(); stalled || time.Since(start) != 3*(stallTimeout-1) {
			t.Errorf("stalled: %t after %s, want room after the third packet", stalled, time.Since(start))
		}
	})
}

func TestBacklog_forgetsLostPackets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, reused := newBacklog(), newBuffers(1)
		for range 2 * maxBacklog {
			b.add(reused)
		}
		if b.waitForRoom() {
			t.Error("dropped packets in one buffer have filled the backlog")
		}
		b.add(newBuffers(maxBacklog))
		if !b.waitForRoom() || b.size() > 0 {
			t.Error("lost packets stay in the backlog")
		}
	})
}

// The backlogs rely on wireguard-go writing each packet from the buffer into which it was read.
func TestLink_emptiesItsBacklogs(t *testing.T) {
	hosts := connect(t, "10.96.1.1", "10.96.1.2")
	connectPeers(t, hosts)
	overlayOf(t, hosts[0], hosts[1])
	tunnel, ok := hosts[0].wire.tunnel.(*userspaceTunnel)
	if !ok {
		t.Skip("the kernel has WireGuard")
	}
	socket := tunnel.device.Bind().(*limitedBind)
	send(t, hosts[0], hosts[1], hosts[1].address, 4<<20)
	send(t, hosts[1], hosts[0], hosts[0].address, 4<<20)
	for _, b := range []*backlog{socket.outbound, socket.inbound} {
		for end := time.Now().Add(soon); b.size() > 10; pass(time.Millisecond) { // handshakes stay
			if time.Now().After(end) {
				t.Fatalf("%d packets stay in a backlog", b.size())
			}
		}
	}
}
