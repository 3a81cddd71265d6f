package extension

import (
	"errors"
	"fmt"
	"strings"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// This file has the status messages that skep writes and later reads back.

const (
	// MessageEvicted is the message of a task that the scheduler rejects because it cannot stay on its node.
	MessageEvicted = "assigned node no longer meets constraints"
	// MessageUnhealthy is the error of a task that has failed its health check.
	MessageUnhealthy = "dockerexec: unhealthy container"
	// MessageEngineStopped ends the error of a task that was found ended after its engine had restarted.
	MessageEngineStopped = "the container has ended before a restart of its engine, which may have stopped it"
	// MessageHeartbeatFailure is the message of a node that has missed its heartbeats.
	MessageHeartbeatFailure = "heartbeat failure"

	prefixNoNode     = "no suitable node"
	prefixWaitsFor   = "waits for "
	prefixVolumeWait = "waits for the volume "
	prefixVolumeBusy = "waits until "
	prefixExit       = "task: non-zero exit"
	prefixFull       = "all addresses of network "
	prefixTaken      = "address "
	prefixCheckFails = "its health check has not passed yet"

	phrasePublished     = "is published by service"
	phraseNoConnections = "accepts no connections on its "
	phraseVolumeRefused = "refusing to mount the volume "
	phrasePull          = "pulling the image"
)

// Evicted reports whether the scheduler has rejected a task because it cannot stay on its node. This is
// not a failure of the task.
func Evicted(s *swarmv1.TaskStatus) bool {
	return s.GetState() == swarmv1.TaskState_REJECTED && s.GetMessage() == MessageEvicted
}

// EndedWithEngine reports whether a task has probably failed because its engine or machine went down. Like the loss
// of a node, that says nothing about the task's program.
func EndedWithEngine(s *swarmv1.TaskStatus) bool {
	return s.GetState() == swarmv1.TaskState_FAILED && strings.HasSuffix(s.GetErr(), MessageEngineStopped)
}

// NoSuitableNodeMessage returns the error of a task that fits on no node. details may be empty. Otherwise
// its first Cause.Refusal is the task's cause.
func NoSuitableNodeMessage(details string) string {
	if details == "" {
		return prefixNoNode
	}
	return prefixNoNode + " (" + details + ")"
}

// Unschedulable reports whether a task is pending because it fits on no node.
func Unschedulable(s *swarmv1.TaskStatus) bool {
	return s.GetState() == swarmv1.TaskState_PENDING && strings.HasPrefix(s.GetErr(), prefixNoNode)
}

// NetworkFullMessage returns the error of an object that gets no address in a network.
func NetworkFullMessage(network, subnet string) string {
	return fmt.Sprintf("%s%s are in use (%s): run less on it, or use one that was created with a larger --subnet",
		prefixFull, network, subnet)
}

// FullNetwork returns the name of the network in which a pending task gets no address, or "".
func FullNetwork(s *swarmv1.TaskStatus) string {
	_, rest, found := strings.Cut(s.GetErr(), prefixFull)
	if !found || s.GetState() != swarmv1.TaskState_PENDING {
		return ""
	}
	name, _, _ := strings.Cut(rest, " ")
	return name
}

// AddressTakenError returns the error of a task that cannot get the address that it requests.
func AddressTakenError(address, network string) error {
	return fmt.Errorf("%s%s is in use in network %s", prefixTaken, address, network)
}

// WaitsForAddress reports whether a task is pending with an AddressTakenError for an address in CIDR notation.
func WaitsForAddress(s *swarmv1.TaskStatus, address string) bool {
	address, _, _ = strings.Cut(address, "/")
	return s.GetState() == swarmv1.TaskState_PENDING && strings.HasPrefix(s.GetErr(), prefixTaken+address+" ")
}

// CheckFailsMessage returns the error of a starting task that is unhealthy and keeps running.
func CheckFailsMessage(code int, output string) string {
	return fmt.Sprintf("%s: status %d, output %.200q", prefixCheckFails, code, strings.Join(strings.Fields(output), " "))
}

// CheckFails reports whether a task is starting with a CheckFailsMessage.
func CheckFails(s *swarmv1.TaskStatus) bool {
	return s.GetState() == swarmv1.TaskState_STARTING && strings.HasPrefix(s.GetErr(), prefixCheckFails)
}

// WaitsForMessage returns the error of a task that waits for another service.
func WaitsForMessage(what string) string { return prefixWaitsFor + what }

// VolumeWaitMessage returns the error of a task that cannot get to the data of a volume. text begins with
// the volume's name.
func VolumeWaitMessage(text string) string { return prefixVolumeWait + text }

// LacksVolume reports whether a task is pending with a VolumeWaitMessage.
func LacksVolume(s *swarmv1.TaskStatus) bool {
	return s.GetState() == swarmv1.TaskState_PENDING && strings.HasPrefix(s.GetErr(), prefixVolumeWait)
}

// Stranded reports whether a task is pending because no node can take it, or none that has its data.
func Stranded(s *swarmv1.TaskStatus) bool { return Unschedulable(s) || LacksVolume(s) }

// VolumeBusyMessage returns the error of a task that starts by itself once a volume is free. text is the
// event that it waits for.
func VolumeBusyMessage(text string) string { return prefixVolumeBusy + text }

// VolumeRefusedError returns the error of a task that would get other data from a volume than it must.
func VolumeRefusedError(volume, why string) error {
	return fmt.Errorf("%s%s: %s", phraseVolumeRefused, volume, why)
}

// PortPublishedError returns the error of a service with a port that another service publishes.
func PortPublishedError(port, service string) error {
	return fmt.Errorf("port %s %s %s", port, phrasePublished, service)
}

// NoConnectionsError returns the error of a task that did not meet TaskNotes.MustGetReady in time.
func NoConnectionsError(after time.Duration) error {
	return errors.New("the task " + NoConnectionsMessage(after))
}

// NoConnectionsMessage says that a task has exceeded TaskNotes.ReadyWithin, and what users can do.
func NoConnectionsMessage(after time.Duration) string {
	return fmt.Sprintf("%sports after %s, but the task before it did: raise --update-monitor if it needs longer, "+
		"or add a health check to the service, or --no-healthcheck", phraseNoConnections, after)
}

// WaitsForOthers reports whether a task is pending with a WaitsForMessage.
func WaitsForOthers(s *swarmv1.TaskStatus) bool {
	waits := s.GetState() == swarmv1.TaskState_PENDING && strings.HasPrefix(s.GetErr(), prefixWaitsFor)
	return waits && !LacksVolume(s)
}

// PullStalledError returns the error of a pull without progress.
func PullStalledError(image string, after time.Duration) error {
	return fmt.Errorf("%s %s made no progress for %s", phrasePull, image, after)
}

// ExitMessage returns the error of a task with a non-zero exit code, as Docker's agents word it. detail
// may be empty.
func ExitMessage(code int, detail string) string {
	if detail == "" {
		return fmt.Sprintf(prefixExit+" (%d)", code)
	}
	return fmt.Sprintf(prefixExit+" (%d): %s", code, detail)
}

// IsPlainExit reports whether a message is an ExitMessage without a detail.
func IsPlainExit(message string) bool {
	code, exited := ExitCode(message)
	return exited && message == ExitMessage(code, "")
}

// ExitCode returns the code in an ExitMessage, and false for other messages.
func ExitCode(message string) (code int, ok bool) {
	_, err := fmt.Sscanf(message, prefixExit+" (%d)", &code)
	return code, err == nil
}

// SameText reports whether two statuses have the same message and the same error.
func SameText(a, b *swarmv1.TaskStatus) bool {
	return a.GetMessage() == b.GetMessage() && a.GetErr() == b.GetErr()
}
