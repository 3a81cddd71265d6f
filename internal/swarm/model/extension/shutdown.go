package extension

import (
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Shutdown is what a node reports while its machine shuts down. Its first description after the boot lacks it.
type Shutdown string

// The stages of a shutdown.
const (
	NoShutdown Shutdown = ""
	// ShutdownMoving asks for a drain that leaves all data on the node.
	ShutdownMoving Shutdown = "moving tasks"
	// ShutdownStopping means that the node has stopped waiting for replacements.
	ShutdownStopping Shutdown = "stopping tasks"
)

const pluginShutdown = "Shutdown"

// ShutdownOf returns the stage that a node has reported last.
func ShutdownOf(n *swarmv1.Node) Shutdown {
	for _, p := range n.GetDescription().GetEngine().GetPlugins() {
		if p.GetType() == pluginShutdown {
			return Shutdown(p.GetName())
		}
	}
	return NoShutdown
}

// Plugin returns the stage as a plugin, to be added to those of the node's engine.
func (s Shutdown) Plugin() *swarmv1.PluginDescription {
	return &swarmv1.PluginDescription{Type: pluginShutdown, Name: string(s)}
}

const pluginRestart = "Restart"

// RestartPlugin returns the plugin with which a home reports that its skep is about to stop, while its tasks run on.
func RestartPlugin() *swarmv1.PluginDescription {
	return &swarmv1.PluginDescription{Type: pluginRestart, Name: "skep"}
}

// IsRestarting reports whether the description of a node has the RestartPlugin.
func IsRestarting(d *swarmv1.NodeDescription) bool {
	return slices.ContainsFunc(d.GetEngine().GetPlugins(), func(p *swarmv1.PluginDescription) bool { return p.GetType() == pluginRestart })
}
