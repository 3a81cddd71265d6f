package extension

import swarmv1 "github.com/skep/skep/api/swarm/v1"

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
