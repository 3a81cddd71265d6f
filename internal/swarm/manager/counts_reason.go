package manager

import (
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// The reasons why a task does not run. They are label values of metrics, which alerts match, so they
// must not change.
const (
	reasonNoNode    = "no_node"   // no node meets the requirements of the service
	reasonResources = "resources" // the nodes lack memory, processors or other resources
	reasonWaiting   = "waiting"   // for its restart delay, for another service, or for the scheduler
	reasonPreparing = "preparing" // pulls its image
	reasonStarting  = "starting"  // its health check has not passed
	reasonImage     = "image"     // the image is missing or cannot be pulled
	reasonPort      = "port"      // a published port is in use
	reasonNetwork   = "network"   // the network cannot be used
	reasonMount     = "mount"     // a volume or bind mount is missing or refused
	reasonCommand   = "command"   // the program of the container cannot be started
	reasonExit      = "exit"      // the program ended with an error
	reasonMemory    = "memory"    // the program used more memory than its limit
	reasonHealth    = "health"    // the health check failed
	reasonRejected  = "rejected"  // the node refused the task for another reason
	reasonOther     = "other"
)

// pendingReason returns why a task that should run does not run yet.
func pendingReason(s *swarmv1.TaskStatus) string {
	switch state := s.GetState(); {
	case state == swarmv1.TaskState_PREPARING:
		return reasonPreparing
	case state == swarmv1.TaskState_STARTING:
		return reasonStarting
	case state > swarmv1.TaskState_PENDING || s.GetErr() == "":
		return reasonWaiting
	}
	refusal, ok := strings.CutPrefix(s.GetErr(), "no suitable node")
	switch {
	case strings.Contains(s.GetErr(), "is published by service"):
		return reasonPort
	case strings.HasPrefix(s.GetErr(), "waits for "): // another service
		return reasonWaiting
	case !ok: // the allocator has no addresses for the task
		return reasonNetwork
	// The scheduler names the reason of most nodes first.
	case strings.HasPrefix(refusal, " (insufficient resources"):
		return reasonResources
	case strings.HasPrefix(refusal, " (host-mode port already in use"):
		return reasonPort
	}
	return reasonNoNode
}

// exitPrefix begins the errors of programs that ended, with skep's agents and with Docker's.
const exitPrefix = "task: non-zero exit"

// phrases has parts of the messages of agents and engines. The first that occurs counts: errors of
// ports also mention networks, and errors of mounts the start of the container.
var phrases = []struct{ text, reason string }{
	{"unhealthy container", reasonHealth},
	{"accepts no connections on its published ports", reasonHealth},
	{"port is already allocated", reasonPort},
	{"address already in use", reasonPort},
	{"No such image", reasonImage},
	{"manifest", reasonImage},
	{"pull access denied", reasonImage},
	{"access to the resource is denied", reasonImage},
	{"unauthorized", reasonImage},
	{"pulling the image", reasonImage},
	{"failed to resolve reference", reasonImage},
	{"pull rate limit", reasonImage},
	{"/v2/", reasonImage}, // a request to a registry
	{"mount config", reasonMount},
	{" mounting ", reasonMount},
	{"to mount ", reasonMount},
	{"volume plugin", reasonMount},
	{"container process", reasonCommand},
	{"unable to find user", reasonCommand},
	{"network", reasonNetwork},
}

// failureReason returns why a task has failed.
func failureReason(s *swarmv1.TaskStatus) string {
	text := s.GetErr()
	if strings.HasPrefix(text, exitPrefix) {
		switch {
		case strings.Contains(text, "unhealthy"):
			return reasonHealth
		case strings.Contains(text, "out of memory"):
			return reasonMemory
		}
		return reasonExit
	}
	for _, p := range phrases {
		if strings.Contains(text, p.text) {
			return p.reason
		}
	}
	if s.GetState() == swarmv1.TaskState_REJECTED {
		return reasonRejected
	}
	return reasonOther
}
