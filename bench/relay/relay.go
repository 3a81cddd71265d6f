// Package relay is the least that any proxy to another machine must do: it copies bytes over TLS, without looking
// at them. An address is the absolute path of a unix socket, a TCP address with TLS, or one without it
// behind Plain.
package relay

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"

	"github.com/skep/skep/internal/docker/rawstream"
)

// Plain is the prefix of a TCP address without TLS.
const Plain = "tcp://"

// Run relays connections from the first address to the second until the process is terminated.
func Run(addresses []string) error {
	network := NewNetwork()
	return network.Serve(addresses[0], func(in net.Conn) error {
		out, err := network.Dial(addresses[1])
		if err != nil {
			return err
		}
		defer out.Close()
		var back sync.WaitGroup
		back.Go(func() { Copy(in, out) })
		Copy(out, in)
		back.Wait()
		return nil
	})
}

// Network opens and accepts connections.
type Network struct{ server, client *tls.Config }

// NewNetwork returns a Network with the certificate of package httptest, which is the same in all processes.
func NewNetwork() Network {
	certified := httptest.NewTLSServer(nil)
	certified.Close()
	n := Network{certified.TLS, certified.Client().Transport.(*http.Transport).TLSClientConfig}
	n.client.ServerName = certified.Certificate().DNSNames[0]
	return n
}

// Dial connects to an address.
func (n Network) Dial(address string) (net.Conn, error) {
	if filepath.IsAbs(address) {
		return net.Dial("unix", address)
	}
	if plain, ok := strings.CutPrefix(address, Plain); ok {
		return net.Dial("tcp", plain)
	}
	return tls.Dial("tcp", address, n.client)
}

func (n Network) listen(address string) (net.Listener, error) {
	if filepath.IsAbs(address) {
		return net.Listen("unix", address)
	}
	if plain, ok := strings.CutPrefix(address, Plain); ok {
		return net.Listen("tcp", plain)
	}
	return tls.Listen("tcp", address, n.server)
}

// Serve handles connections until the process is terminated. It sends errors of handle to the peer.
func (n Network) Serve(address string, handle func(net.Conn) error) error {
	l, err := n.listen(address)
	if err != nil {
		return err
	}
	fmt.Println("serving")
	for {
		conn, err := l.Accept()
		if err != nil {
			return err
		}
		go func() {
			defer conn.Close()
			if err := handle(conn); err != nil {
				fmt.Fprint(conn, err)
			}
		}()
	}
}

// Copy copies a stream with a large buffer, and ends it. The sender notices errors by the missing answer.
func Copy(to net.Conn, from io.Reader) {
	_, _ = io.CopyBuffer(struct{ io.Writer }{to}, struct{ io.Reader }{from}, make([]byte, 256<<10))
	rawstream.CloseWrite(to)
}
