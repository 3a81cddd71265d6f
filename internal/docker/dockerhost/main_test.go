package dockerhost

import (
	"io"
	"net"
	"os"
	"testing"

	"github.com/skep/skep/internal/testing/leaktest"
)

// sshSocket is set in the processes that stand for ssh: the socket of the API on the other side.
const sshSocket = "TEST_SSH_SOCKET"

func TestMain(m *testing.M) {
	if socket := os.Getenv(sshSocket); socket != "" {
		connectStreams(socket)
		return
	}
	leaktest.Main(m)
}

// connectStreams does what docker system dial-stdio does.
func connectStreams(socket string) {
	conn, err := net.Dial("unix", socket)
	if err != nil {
		panic(err)
	}
	go func() {
		_, _ = io.Copy(conn, os.Stdin)
		_ = conn.(*net.UnixConn).CloseWrite()
	}()
	_, _ = io.Copy(os.Stdout, conn)
}
