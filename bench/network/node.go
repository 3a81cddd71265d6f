package network

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	plugin "github.com/docker/go-plugins-helpers/network"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/skep/skep/bench/httpcall"
	"github.com/skep/skep/bench/scenario"
	"github.com/skep/skep/internal/swarm/network"
	"github.com/skep/skep/internal/swarm/network/driver"
	"github.com/skep/skep/internal/swarm/network/loadbalancer"
)

// RunNode is a helper that runs only the network part of a node, with one container. Its arguments are a
// directory and the manager's socket. It has its own network and mount namespaces, so that
// everything is removed when it ends.
//
// It prints "ready", and connects to the manager when it reads a line. For each further line it
// prints the number of services that the kernel balances for its container.
func RunNode(args []string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	dir, manager := args[0], args[1]
	lo, err := netlink.LinkByName("lo")
	if err == nil {
		err = netlink.LinkSetUp(lo)
	}
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Join(dir, "state"), 0o700); err != nil {
		return err
	}
	plane, err := network.New(network.Config{
		Dir: filepath.Join(dir, "state"), RunDir: filepath.Join(dir, "run"), Plugins: dir,
		Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError})),
	})
	if err != nil {
		return err
	}
	plane.SetPort(0) // the default
	ended := make(chan error, 1)
	go func() { ended <- plane.Run(ctx) }()
	box, err := newNamespace()
	if err != nil {
		return err
	}
	if err := attachContainer(ctx, filepath.Join(dir, driver.Name+".sock"), box); err != nil {
		return err
	}
	if err := announceReady(); err != nil {
		return err
	}
	go plane.Follow(ctx, network.Member{
		NodeID: nodeID(0), Address: netip.MustParseAddr("192.0.2.1"),
		Connect: func(context.Context) (*grpc.ClientConn, func(bool), error) {
			conn, err := grpc.NewClient("unix:"+manager, grpc.WithTransportCredentials(insecure.NewCredentials()))
			return conn, func(bool) { _ = conn.Close() }, err
		},
	})
	for {
		if _, err := os.Stdin.Read(make([]byte, 1)); err != nil {
			stop()
			return <-ended
		}
		known, err := loadbalancer.ReadVIPs(box)
		if err != nil {
			return err
		}
		fmt.Println("services:", len(known))
	}
}

// announceReady prints that the node is ready, and waits for the command to connect.
func announceReady() error {
	fmt.Println("ready")
	_, err := os.Stdin.Read(make([]byte, 1))
	return err
}

// attachContainer sends the driver requests with which an engine attaches a starting container
// to the network.
func attachContainer(ctx context.Context, socket string, box netns.NsHandle) error {
	engine := httpcall.At("unix", socket)
	defer engine.Transport.CloseIdleConnections()
	activate := func(ctx context.Context) error {
		return engine.JSON(ctx, http.MethodPost, "/Plugin.Activate", struct{}{}, nil)
	}
	if err := scenario.Retry(ctx, activate); err != nil {
		return err
	}
	const in, place = "network", "endpoint"
	for _, step := range []struct {
		path    string
		request any
	}{
		{"NetworkDriver.CreateNetwork", plugin.CreateNetworkRequest{
			NetworkID: in, IPv4Data: []*plugin.IPAMData{{Pool: subnet, Gateway: "10.0.0.1/8"}},
			Options: map[string]any{"com.docker.network.generic": map[string]string{driver.OptionNetwork: crowded, driver.OptionVNI: vni}},
		}},
		{"NetworkDriver.CreateEndpoint", plugin.CreateEndpointRequest{
			NetworkID: in, EndpointID: place, Interface: &plugin.EndpointInterface{Address: taskAddress(0, 0).String() + "/8"},
		}},
		{"NetworkDriver.Join", plugin.JoinRequest{NetworkID: in, EndpointID: place, SandboxKey: fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), int(box))}},
	} {
		if err := engine.JSON(ctx, http.MethodPost, "/"+step.path, step.request, nil); err != nil {
			return err
		}
	}
	time.Sleep(time.Second) // the container's table and name server must exist before the manager connects
	return nil
}
