package dockerapi_test

import (
	"net"
	"strings"
	"testing"

	"github.com/skep/skep/internal/docker/dockerapi"
)

// If Docker already uses the port, the error says so.
func TestListen_dockersPortInUseNamesDocker(t *testing.T) {
	// A loopback address of its own, because other processes may use 127.0.0.1:2375.
	const addr = "127.23.75.1:2375"
	taken, err := net.Listen("tcp", addr)
	if err != nil {
		t.Skipf("the test can't listen on the port: %v", err)
	}
	defer taken.Close()
	_, err = dockerapi.Listen("tcp://"+addr, dockerapi.ListenOptions{})
	if err == nil || !strings.HasSuffix(err.Error(), ": is Docker already running on this machine? Try using a different port") {
		t.Errorf("error %v", err)
	}
}
