package daemon

import (
	"context"
	"net"
	"net/netip"
	"path/filepath"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/swarm/engineproxy"
	"github.com/skep/skep/internal/swarm/network"
	"github.com/skep/skep/internal/swarm/node"
)

// networks adapts network.DataPlane to node.Networks.
type networks struct{ *network.DataPlane }

var _ node.Networks = networks{}

// openNetworks returns nil if this machine cannot run overlay networks, and logs the reason.
func openNetworks(cfg DaemonConfig, ports network.Ports) *network.DataPlane {
	if !strings.HasPrefix(cfg.Engine, "unix://") {
		cfg.Logger.Warn("overlay networks are disabled on this node: its engine may be on another machine", "engine", cfg.Engine)
		return nil
	}
	plane, err := network.New(network.Config{
		Dir: filepath.Join(cfg.Node.Dir, "network"), RunDir: filepath.Join(cfg.RunDir, "network"), Ports: ports, Logger: cfg.Logger,
	})
	if err != nil {
		cfg.Logger.Warn("overlay networks are disabled on this node", "err", err)
		return nil
	}
	return plane
}

func (n networks) Follow(ctx context.Context, m node.NetworkMember) {
	address, _ := netip.ParseAddr(m.Address) // without an address, its containers can reach only each other
	n.DataPlane.Follow(ctx, network.Member{NodeID: m.NodeID, Address: address, Connect: m.Connect, Each: m.Each})
}

func networkDoctor(c components) engineproxy.Doctor {
	d := engineproxy.Doctor{Dial: func(ctx context.Context, name string) (net.Conn, error) {
		id, ok := c.swarmEngine.engines.nodeIDByName(name)
		if !ok {
			return nil, errdefs.ErrNotFound.WithMessage("no node of the swarm has the name or ID " + name)
		}
		if id == c.node.Local().NodeID {
			return nil, nil
		}
		return c.node.DialEngine(ctx, id)
	}}
	if c.dataPlane != nil {
		d.Warnings = c.dataPlane.Warnings
		d.Examine = func(ctx context.Context, mend bool) any { return c.dataPlane.Examine(ctx, mend) }
	}
	return d
}
