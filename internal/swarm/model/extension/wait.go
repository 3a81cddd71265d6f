package extension

import (
	"fmt"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Wait is why a manager lets a task wait. The zero value means that the task need not wait.
//
// Stored tasks may have only the text, so its first words must not change.
type Wait struct {
	Text  string // the error of the task's status
	Cause *swarmv1.Cause
}

func (w Wait) Error() string { return w.Text }

// SameText reports whether users would see no difference between two waits.
func (w Wait) SameText(other Wait) bool { return w.Text == other.Text }

// refusals are worded like Docker's messages, which users know.
var refusals = map[swarmv1.Cause_Kind]string{
	swarmv1.Cause_NODES_UNAVAILABLE:      "not available for new tasks",
	swarmv1.Cause_INSUFFICIENT_RESOURCES: "insufficient resources",
	swarmv1.Cause_MISSING_PLUGIN:         "missing plugin",
	swarmv1.Cause_NO_RUN_OPTIONS:         "label skep.run not supported",
	swarmv1.Cause_NO_BOUND_PORTS:         "label skep.publish not supported",
	swarmv1.Cause_NO_READ_SOCKET:         "label skep.socket=read not supported",
	swarmv1.Cause_CONSTRAINTS_NOT_MET:    "scheduling constraints not satisfied",
	swarmv1.Cause_NO_CLUSTER_SOCKET:      "no manager's socket for skep.socket=cluster",
	swarmv1.Cause_UNSUPPORTED_PLATFORM:   "unsupported platform",
	swarmv1.Cause_HOST_PORT_IN_USE:       "host-mode port already in use",
	swarmv1.Cause_MAX_REPLICAS_PER_NODE:  "max replicas per node limit exceed",
	swarmv1.Cause_NO_CLUSTER_VOLUMES:     "cluster volumes not supported",
	swarmv1.Cause_NO_TMPFS_OWNER:         "tmpfs with uid or gid not supported",
}

// RefusalText returns the words for the kind of a refusal, and "" for other kinds.
func RefusalText(kind swarmv1.Cause_Kind) string { return refusals[kind] }

// NoNodeWait returns the wait of a task that fits on no node. details has the refusals in words. nodeID is empty
// unless only that node will do.
func NoNodeWait(details, nodeID string, refusals ...*swarmv1.Cause_Refusal) Wait {
	if details != "" {
		details = " (" + details + ")"
	}
	cause := &swarmv1.Cause{Kind: swarmv1.Cause_NO_SUITABLE_NODE, NodeId: nodeID, Refusals: refusals}
	return Wait{prefixNoNode + details, cause}
}

// ServiceWait returns the wait for another service. format says what is awaited, and has %s for the service.
func ServiceWait(format, service string) Wait {
	cause := &swarmv1.Cause{Kind: swarmv1.Cause_WAITS_FOR_SERVICE, Subject: service}
	return Wait{prefixWaitsFor + fmt.Sprintf(format, service), cause}
}

// NodeWait returns the wait for the report of a node that has returned.
func NodeWait(name, nodeID string) Wait {
	cause := &swarmv1.Cause{Kind: swarmv1.Cause_WAITS_FOR_NODE, Subject: name, NodeId: nodeID}
	return Wait{prefixWaitsFor + "node " + name + " to report which tasks still run", cause}
}

// VolumeWait returns the wait of a task that cannot get to the data of a volume. nodeID is the node with the data,
// or empty. text begins with the volume's name.
func VolumeWait(volume, nodeID, text string) Wait {
	cause := &swarmv1.Cause{Kind: swarmv1.Cause_WAITS_FOR_VOLUME, Subject: volume, NodeId: nodeID}
	return Wait{prefixVolumeWait + text, cause}
}

// VolumeBusyWait returns the wait of a task that starts by itself after an event that frees a volume. volume is
// empty if all volumes of the task are busy.
func VolumeBusyWait(volume, event string) Wait {
	return Wait{VolumeBusyMessage(event), &swarmv1.Cause{Kind: swarmv1.Cause_VOLUME_BUSY, Subject: volume}}
}

// NetworkFullError returns the error of an object that gets no address in a network.
func NetworkFullError(network, subnet string) error {
	text := fmt.Sprintf("%s%s are in use (%s): run less on it, or use one that was created with a larger --subnet",
		prefixFull, network, subnet)
	return Wait{text, &swarmv1.Cause{Kind: swarmv1.Cause_NETWORK_FULL, Subject: network}}
}

// AddressTakenError returns the error of a task that cannot get the address that it requests.
func AddressTakenError(address, network string) error {
	cause := &swarmv1.Cause{Kind: swarmv1.Cause_ADDRESS_TAKEN, Subject: address}
	return Wait{"address " + address + " is in use in network " + network, cause}
}

// PortPublishedError returns the error of a service with a port that another service publishes.
func PortPublishedError(port, service string) error {
	cause := &swarmv1.Cause{Kind: swarmv1.Cause_PORT_PUBLISHED, Subject: port}
	return Wait{"port " + port + " is published by service " + service, cause}
}
