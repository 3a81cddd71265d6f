package extension

import swarmv1 "github.com/skep/skep/api/swarm/v1"

// Explain returns a sentence for users about a kind of cause, or "". Unlike the error of a task, it never contains
// the output of a program.
func Explain(kind swarmv1.Cause_Kind) string { return sentences[kind] }

var sentences = map[swarmv1.Cause_Kind]string{
	swarmv1.Cause_NODES_UNAVAILABLE:      "All nodes are drained, paused or down.",
	swarmv1.Cause_INSUFFICIENT_RESOURCES: "No node has enough free CPU or memory for what the task reserves.",
	swarmv1.Cause_MISSING_PLUGIN:         "No node has a plugin that the service needs.",
	swarmv1.Cause_NO_RUN_OPTIONS:         "The label skep.run needs a node with skep.",
	swarmv1.Cause_NO_BOUND_PORTS:         "The label skep.publish needs a node with skep.",
	swarmv1.Cause_NO_READ_SOCKET:         "The label skep.socket=read needs a node with skep.",
	swarmv1.Cause_CONSTRAINTS_NOT_MET:    "No node meets the placement constraints of the service.",
	swarmv1.Cause_NO_CLUSTER_SOCKET:      "The label skep.socket=cluster needs a manager with skep.",
	swarmv1.Cause_UNSUPPORTED_PLATFORM:   "The image is not made for the platform of any node.",
	swarmv1.Cause_HOST_PORT_IN_USE:       "The port that the task publishes on its node is in use on every suitable node.",
	swarmv1.Cause_MAX_REPLICAS_PER_NODE:  "Every suitable node has as many tasks of this service as it may have.",
	swarmv1.Cause_NO_CLUSTER_VOLUMES:     "The service mounts a cluster volume, which skep does not support.",
	swarmv1.Cause_NO_TMPFS_OWNER:         "A tmpfs with uid or gid needs a node with skep.",
	swarmv1.Cause_NO_SUITABLE_NODE:       "No node can take the task now.",
	swarmv1.Cause_WAITS_FOR_SERVICE:      "The task waits for another service.",
	swarmv1.Cause_WAITS_FOR_VOLUME:       "The task waits for the data of its volume, instead of starting without it.",
	swarmv1.Cause_VOLUME_BUSY:            "The task starts as soon as its volume is free.",
	swarmv1.Cause_PORT_PUBLISHED:         "Another service publishes the same port.",
	swarmv1.Cause_WAITS_FOR_NODE:         "The task waits until a node that has returned has reported its tasks.",
	swarmv1.Cause_NETWORK_FULL:           "A network of the task has no free address.",
	swarmv1.Cause_ADDRESS_TAKEN:          "The fixed address of the task is in use.",
	swarmv1.Cause_ENGINE_STOPPED:         "The task has probably ended because its engine or machine was restarted.",

	swarmv1.Cause_EXITED:              "The program ended with an error. Its logs should say why.",
	swarmv1.Cause_OUT_OF_MEMORY:       "The program was killed because it ran out of memory.",
	swarmv1.Cause_NOT_HEALTHY_YET:     "The container runs, but gets no requests until its health check passes.",
	swarmv1.Cause_UNHEALTHY:           "The container was stopped because its health check kept failing.",
	swarmv1.Cause_NO_CONNECTIONS:      "The task was stopped because it accepted no connections on its ports.",
	swarmv1.Cause_DISK_FULL:           "The disk of the node is full.",
	swarmv1.Cause_PORT_ALLOCATED:      "Another container on the node uses the port.",
	swarmv1.Cause_ADDRESS_IN_USE:      "Another program on the node uses the port.",
	swarmv1.Cause_IMAGE_MISSING:       "The node cannot get the image. Check its name and tag, and whether nodes may pull it.",
	swarmv1.Cause_TAG_UNKNOWN:         "The registry has no image with this tag.",
	swarmv1.Cause_PULL_DENIED:         "The registry refuses the image. Check its name, and deploy with --with-registry-auth.",
	swarmv1.Cause_PULL_UNAUTHORIZED:   "The registry refuses the image. Deploy with --with-registry-auth after docker login.",
	swarmv1.Cause_PULL_RATE_LIMITED:   "The registry has had too many requests from this node. It will work again later.",
	swarmv1.Cause_PULL_FAILED:         "The node cannot pull the image.",
	swarmv1.Cause_BIND_SOURCE_MISSING: "A directory that the task mounts does not exist on the node.",
	swarmv1.Cause_MOUNT_FAILED:        "A volume or directory cannot be mounted.",
	swarmv1.Cause_WRONG_ARCHITECTURE:  "The program in the image is made for another kind of processor.",
	swarmv1.Cause_COMMAND_NOT_FOUND:   "The command is not in the image.",
	swarmv1.Cause_COMMAND_FAILED:      "The command cannot be started. Check the command, its user and its directory.",
	swarmv1.Cause_SECRET_MISSING:      "The task needs a secret that it cannot get.",
	swarmv1.Cause_NETWORK_FAILED:      "The task has a problem with a network.",
}
