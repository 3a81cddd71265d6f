package extension

import (
	"cmp"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// Capabilities are what a node reports about skep on it. A node without skep has the zero value.
type Capabilities struct {
	// Skep is set if the node runs skep, and not a Docker Engine's own swarm mode.
	Skep bool
	// EngineAPI is the access that managers have to the node's engine: the value of --engine-api.
	EngineAPI string
	// Multiplexes is set if managers may use HTTP/2 for that.
	Multiplexes bool
	// CanManage is set if the node may be promoted.
	CanManage bool
	// RunOptions is set if the node supports the service label skep.run. Other nodes would ignore it.
	RunOptions bool
	// Publish is set if the node supports the service label skep.publish. Other nodes would ignore it.
	Publish bool
	// Compose is set if the node supports the service label skep.compose. Other nodes would ignore it.
	Compose bool
	// OneOffs is set if the node supports the jobs of skep run.
	OneOffs bool
	// Socket is set if the node supports the container label skep.socket=cluster while it is a manager.
	Socket bool
	// ReadSocket is set if the node supports the container label skep.socket=read. Other nodes would ignore it.
	ReadSocket bool
	// TmpfsOwner is set if the node supports the options uid and gid of a tmpfs. Other nodes may ignore them.
	TmpfsOwner bool
	// History is set if the node, as the leader, keeps what the histories of stacks need.
	History bool
	// Held is set if the node, as the leader, supports skeplabel.HeldLabel. Other leaders would start the service.
	Held bool
	// Stop is set if the node, as the leader, supports the service label skep.stop. Other leaders would run the service.
	Stop bool
	// StackData is set if the node moves directories and, as the leader, keeps the data of a stack together.
	StackData bool
	// Leases is set if the node supports the service label skep.failover.
	Leases bool
	// LeaseReports is set if the node reports how long it has vouched, and removes the copies that moves have left. As the
	// leader, it counts the lag of standbys. It also supports a duration in the label skep.failover.
	LeaseReports bool
	// PrivateRecords is set if the node, as a manager, marks its requests that write private records.
	PrivateRecords bool
	// MovesVolumes is set if managers can copy volumes from and to the node.
	MovesVolumes bool
	// Networks is set if the node has skep's overlay networks. The fields below are empty without it.
	Networks bool
	// TunnelAddress is the IP address at which the node's overlay tunnels end.
	TunnelAddress string
	// Key is the node's public WireGuard key in base64. OtherKey is set while the node rotates it.
	Key, OtherKey string
	// Probes is set if the node answers probes of the paths between nodes.
	Probes bool
}

// IsOld reports whether the node runs a release of skep before 0.2.0, which came with the capability Socket.
func (c Capabilities) IsOld() bool { return c.Skep && !c.Socket }

// Each capability is the type of a plugin. Its value is the plugin's name.
const (
	pluginEngineAPI     = "Engine API"
	pluginProtocol      = "Engine protocol"
	pluginManager       = "Manager"
	pluginServiceLabel  = "Service label"
	pluginTaskSocket    = "Task socket"
	pluginTmpfs         = "Tmpfs option"
	pluginVolumeMoves   = "Volume moves"
	pluginHistory       = "Deploy history"
	pluginLeaseReports  = "Lease reports"
	pluginPrivate       = "Private records"
	pluginNetwork       = "Network"
	pluginTunnelAddress = "Network address"
	pluginKey           = "Network key"
	pluginOtherKey      = "Other network key"
	pluginProbes        = "Path probes"
)

// CapabilitiesOf returns the capabilities in the description of a node.
func CapabilitiesOf(d *swarmv1.NodeDescription) Capabilities {
	var c Capabilities
	for _, p := range d.GetEngine().GetPlugins() {
		c.decode(p.GetType(), p.GetName())
	}
	return c
}

// CapabilitiesOfAPI is CapabilitiesOf for the plugins of a node in the Docker API.
func CapabilitiesOfAPI(plugins ...swarm.PluginDescription) Capabilities {
	var c Capabilities
	for _, p := range plugins {
		c.decode(p.Type, p.Name)
	}
	return c
}

func (c *Capabilities) decode(kind, name string) {
	switch {
	case strings.EqualFold(kind, pluginEngineAPI):
		c.Skep, c.EngineAPI = true, name
	case kind == pluginProtocol && name == "h2":
		c.Multiplexes = true
	case kind == pluginManager && name == "skep":
		c.CanManage = true
	case kind == pluginServiceLabel && name == skeplabel.Run:
		c.RunOptions = true
	case kind == pluginServiceLabel && name == skeplabel.Publish:
		c.Publish = true
	case kind == pluginServiceLabel && name == skeplabel.Compose:
		c.Compose = true
	case kind == pluginServiceLabel && name == skeplabel.OneOff:
		c.OneOffs = true
	case kind == pluginServiceLabel && name == skeplabel.HeldLabel:
		c.Held = true
	case kind == pluginServiceLabel && name == skeplabel.Stop:
		c.Stop = true
	case kind == pluginServiceLabel && name == skeplabel.Data:
		c.StackData = true
	case kind == pluginServiceLabel && name == skeplabel.Failover:
		c.Leases = true
	case kind == pluginTaskSocket && name == skeplabel.SocketCluster:
		c.Socket = true
	case kind == pluginTaskSocket && name == skeplabel.SocketRead:
		c.ReadSocket = true
	case kind == pluginTmpfs && name == "owner":
		c.TmpfsOwner = true
	case kind == pluginHistory && name == "skep":
		c.History = true
	case kind == pluginLeaseReports && name == "skep":
		c.LeaseReports = true
	case kind == pluginPrivate && name == "skep":
		c.PrivateRecords = true
	case kind == pluginVolumeMoves && name == "skep":
		c.MovesVolumes = true
	case kind == pluginNetwork && name == CarrierSkep:
		c.Networks = true
	case kind == pluginTunnelAddress:
		c.TunnelAddress = name
	case kind == pluginKey:
		c.Key = name
	case kind == pluginOtherKey:
		c.OtherKey = name
	case kind == pluginProbes && name == "skep":
		c.Probes = true
	}
}

// Plugins returns the capabilities as plugins, to be added to those of the node's engine.
func (c Capabilities) Plugins() []*swarmv1.PluginDescription {
	var plugins []*swarmv1.PluginDescription
	add := func(isSet bool, kind, name string) {
		if isSet {
			plugins = append(plugins, &swarmv1.PluginDescription{Type: kind, Name: name})
		}
	}
	add(c.CanManage, pluginManager, "skep")
	add(c.Skep, pluginEngineAPI, cmp.Or(c.EngineAPI, "none"))
	add(c.Multiplexes, pluginProtocol, "h2")
	add(c.RunOptions, pluginServiceLabel, skeplabel.Run)
	add(c.Publish, pluginServiceLabel, skeplabel.Publish)
	add(c.Compose, pluginServiceLabel, skeplabel.Compose)
	add(c.OneOffs, pluginServiceLabel, skeplabel.OneOff)
	add(c.Held, pluginServiceLabel, skeplabel.HeldLabel)
	add(c.Stop, pluginServiceLabel, skeplabel.Stop)
	add(c.StackData, pluginServiceLabel, skeplabel.Data)
	add(c.Leases, pluginServiceLabel, skeplabel.Failover)
	add(c.Socket, pluginTaskSocket, skeplabel.SocketCluster)
	add(c.ReadSocket, pluginTaskSocket, skeplabel.SocketRead)
	add(c.TmpfsOwner, pluginTmpfs, "owner")
	add(c.History, pluginHistory, "skep")
	add(c.LeaseReports, pluginLeaseReports, "skep")
	add(c.PrivateRecords, pluginPrivate, "skep")
	add(c.MovesVolumes, pluginVolumeMoves, "skep")
	add(c.Networks, pluginNetwork, CarrierSkep)
	add(c.Networks, pluginTunnelAddress, c.TunnelAddress)
	add(c.Networks, pluginKey, c.Key)
	add(c.OtherKey != "", pluginOtherKey, c.OtherKey)
	add(c.Probes, pluginProbes, "skep")
	return plugins
}

// IsKey reports whether the name of a plugin is a WireGuard key.
func IsKey(p *swarmv1.PluginDescription) bool {
	return p.GetType() == pluginKey || p.GetType() == pluginOtherKey
}

// Stock reports whether a node is a Docker Engine in its own swarm mode. It returns false for a node that
// has not reported its plugins yet.
func Stock(n *swarmv1.Node) bool {
	d := n.GetDescription()
	return len(d.GetEngine().GetPlugins()) > 0 && !CapabilitiesOf(d).Skep
}
