package network

import (
	"context"
	"log/slog"
	"net/netip"

	"google.golang.org/grpc"

	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/network/ingress"
)

// Config configures a DataPlane. Logger may be nil.
type Config struct {
	// Dir holds state that must survive a reboot, RunDir state that must not.
	Dir, RunDir string
	// Plugins is the directory in which the engine looks for plugins; "" means
	// /run/docker/plugins.
	Plugins string
	// Ports manages the ports that the swarm publishes on this node.
	Ports Ports
	// Vouches is pathprobe.Config.Vouches.
	Vouches func(nodeID, leaseID string) bool
	// Findings gets the problems of this node's networks; nil discards them.
	Findings *finding.Set
	// Panics may be nil.
	Panics *panics.Catcher
	Logger *slog.Logger
}

// Ports manages the published ports of this node. ingress.Ingress implements it.
type Ports interface {
	ChangeRemoteTasks(change func())
	AddTask(ingress.Task)
	SetClosed(taskID string, closed bool)
	DrainTask(taskID string)
	LoseTask(taskID string)
	RemoveTask(taskID string)
	SetInside(ingress.Inside)
	SetPublishers(map[ingress.Port]string)
}

// Member describes this node as a member of a swarm.
type Member struct {
	NodeID  string
	Address netip.Addr // local address of its tunnels
	// Connect opens a connection to a manager; see networkclient.Config.
	Connect func(context.Context) (*grpc.ClientConn, func(good bool), error)
	// Each calls a function concurrently with a connection to each manager that responds.
	Each func(context.Context, func(*grpc.ClientConn))
}
