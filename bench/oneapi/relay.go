package main

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"sync"

	"github.com/moby/moby/client"

	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/internal/docker/rawstream"
)

// relayPort is where the relay's far end listens.
const relayPort = 2400

// startRelay starts the least that any proxy to another machine must do: it copies the bytes of a unix
// socket over TLS to the worker's engine, without looking at them. Like skep, it has a process on each
// machine.
func (b *bench) startRelay(ctx context.Context) (*client.Client, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	manager, worker := b.swarm.Lab.Machines()[0], b.swarm.Lab.Machines()[1]
	near, far := filepath.Join(b.dir, "relay.sock"), netip.AddrPortFrom(worker.Addr, relayPort).String()
	if err := b.swarm.StartDaemon(worker.Name, self, "relay", far, worker.Socket); err != nil {
		return nil, err
	}
	if err := b.swarm.StartDaemon(manager.Name, self, "relay", near, far); err != nil {
		return nil, err
	}
	api, err := client.New(client.WithHost("unix://" + near))
	if err != nil {
		return nil, err
	}
	return api, labswarm.Retry(ctx, func() error { _, err := api.Ping(ctx, client.PingOptions{}); return err })
}

// relay is one end of the relay. Of from and to, one is the path of a unix socket, and the other a TCP
// address with TLS. It runs until the process is terminated.
func relay(from, to string) error {
	certified := httptest.NewTLSServer(nil) // only for its certificate, which is the same in all processes
	certified.Close()
	clientTLS := certified.Client().Transport.(*http.Transport).TLSClientConfig
	clientTLS.ServerName = certified.Certificate().DNSNames[0]
	listen := func() (net.Listener, error) { return tls.Listen("tcp", from, certified.TLS) }
	dial := func() (net.Conn, error) { return net.Dial("unix", to) }
	if filepath.IsAbs(from) {
		listen = func() (net.Listener, error) { return net.Listen("unix", from) }
		dial = func() (net.Conn, error) { return tls.Dial("tcp", to, clientTLS) }
	}
	l, err := listen()
	if err != nil {
		return err
	}
	for {
		in, err := l.Accept()
		if err != nil {
			return err
		}
		go func() {
			defer in.Close()
			out, err := dial()
			if err != nil {
				return // the client's request fails
			}
			defer out.Close()
			var back sync.WaitGroup
			back.Go(func() { pass(in, out) })
			pass(out, in)
			back.Wait()
		}()
	}
}

// pass copies one direction of a connection, with a large buffer.
func pass(to, from net.Conn) {
	_, _ = io.CopyBuffer(struct{ io.Writer }{to}, struct{ io.Reader }{from}, make([]byte, 256<<10)) // the client sees errors
	rawstream.CloseWrite(to)
}
