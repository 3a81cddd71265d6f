// Package oneoff has what the client, the managers and the nodes share about skep run. A one-off is a job with one
// task, which the leader derives from a service. The package is PURE.
//
//  1. The client posts a [Request], and holds the response open. That has a stream of [Event] values.
//  2. The node creates the container, and the client attaches to it.
//  3. The client asks for the start, so no output is lost.
//  4. The one-off is removed when the response ends, or when its manager no longer renews its lease.
package oneoff

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"time"
)

// These follow /services/NAME in the paths of the API: the name of the service, and then that of its one-off.
const (
	RunSuffix   = "/run"
	StartSuffix = "/start"
)

// ExitFailure is the exit code for failures that are not the command's, as with docker run.
const ExitFailure = 125

// Request says how a one-off differs from its service. Empty fields change nothing.
type Request struct {
	Cmd, Entrypoint  []string
	Env              []string // added to the service's
	User, WorkingDir string
	Tty              bool
}

// Event is the state of a one-off.
type Event struct {
	Name, TaskID string
	// Node is the hostname of the task's node, once it has one.
	Node string `json:",omitempty"`
	// Waiting says why the container does not exist yet.
	Waiting string `json:",omitempty"`
	// Created is set once the client can attach to the container.
	Created bool `json:",omitempty"`
	// ExitCode is set in the last event.
	ExitCode *int `json:",omitempty"`
	// EndedAt is when the node has noticed the exit, by its own clock.
	EndedAt time.Time `json:",omitzero"`
	// Aborted is set with ExitCode if the command has not started, or has not ended by itself. Its output may never end.
	Aborted bool `json:",omitempty"`
	// Message explains the exit code, or warns about the container's image or data.
	Message string `json:",omitempty"`
}

// Repeats reports whether a container with this entrypoint and these arguments runs the command own, also with
// further options, as in postgres --single. A shell does not count: base images have one as their command.
func Repeats(entrypoint, args, own []string) bool {
	if len(own) == 0 || len(own) == 1 && slices.Contains([]string{"sh", "ash", "bash"}, path.Base(own[0])) {
		return false
	}
	isOwn := func(words []string) bool {
		return len(words) >= len(own) && slices.Equal(words[:len(own)], own) && HasOnlyOptions(words[len(own):])
	}
	return isOwn(args) || isOwn(slices.Concat(entrypoint, args))
}

// HasOnlyOptions reports whether arguments are empty or begin with an option, and so name no other program or subcommand.
func HasOnlyOptions(args []string) bool { return len(args) == 0 || strings.HasPrefix(args[0], "-") }

// OwnCommandMessage returns the refusal to run the command of a service beside its replicas.
func OwnCommandMessage(service string) string {
	return fmt.Sprintf("this would start the own command of %s on data that its tasks may write to; "+
		"give another command, or first stop them: docker service scale %[1]s=0", service)
}
