package tlsbatch_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"math/big"
	"math/rand/v2"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/swarm/transport/rpc/tlsbatch"
)

// connect returns both ends of a connection without buffers in between.
func connect(t *testing.T) (client, server *tlsbatch.Conn) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	cert, err := x509.CreateCertificate(nil, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	config := &tls.Config{
		Certificates:       []tls.Certificate{{Certificate: [][]byte{cert}, PrivateKey: key}},
		InsecureSkipVerify: true, SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true,
	}
	a, b := net.Pipe()
	t.Cleanup(func() { a.Close(); b.Close() })
	return tlsbatch.New(tls.Client, a, config), tlsbatch.New(tls.Server, b, config)
}

func TestConn_deliversEachWriteWholeInFewReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := connect(t)
		random, buffer := rand.NewChaCha8([32]byte{}), make([]byte, 100_000)
		for _, size := range []int{1 << 20, 1, 16 << 10, 16<<10 + 1, 128 << 10, 7, 999_999} {
			sent := make([]byte, size)
			_, _ = random.Read(sent)
			go func() { _, _ = client.Write(sent) }()
			var got []byte
			reads := 0
			for ; len(got) < size; reads++ {
				n, err := server.Read(buffer)
				if err != nil {
					t.Fatal(err)
				}
				got = append(got, buffer[:n]...)
			}
			if !bytes.Equal(got, sent) || reads > 2+size/50_000 {
				t.Errorf("%d bytes: got %d in %d reads, equal: %t", size, len(got), reads, bytes.Equal(got, sent))
			}
			synctest.Wait()
		}
		go func() { _ = client.CloseWrite() }()
		if _, err := server.Read(buffer); err != io.EOF {
			t.Errorf("after CloseWrite: got %v, want EOF", err)
		}
	})
}

func TestAbort_isAnErrorForThePeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := connect(t)
		go func() {
			_, _ = client.Write([]byte("a part"))
			_ = client.Abort()
		}()
		if got, err := io.ReadAll(server); string(got) != "a part" || !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("got %q and the error %v, want the data and an unexpected EOF", got, err)
		}
	})
}

func TestClose_endsABlockedWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := connect(t)
		go func() { _ = server.Handshake() }()
		time.AfterFunc(time.Second, func() { client.Close() })
		if _, err := client.Write(make([]byte, 50_000)); err == nil {
			t.Error("a write that was never read has succeeded")
		}
	})
}
