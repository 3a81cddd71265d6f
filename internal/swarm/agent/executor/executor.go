// Package executor defines the interface between an agent and the engine that runs its tasks.
//
// Executors keep no state in memory that matters after a restart: they read a task's progress
// from the engine. So every method may be called again after an error or a restart, and continues
// from what an earlier call has created.
package executor

import (
	"context"
	"errors"
	"io/fs"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// Executor runs tasks on this node. It is safe for concurrent use. For one task, only Wait,
// Status and Logs may run concurrently with other methods.
//
// An error of the kind unavailable (containerd/errdefs) says nothing about the task: the engine
// did not respond, and the call should be retried. Any other error is the task's own, and its
// text is shown to users.
//
// Tasks are passed with expanded templates, and must not be modified.
type Executor interface {
	// Ping returns an error if the engine does not respond.
	Ping(ctx context.Context) error
	// Configure is called with this node's object before the first task, and whenever it changes.
	Configure(ctx context.Context, node *swarmv1.Node) error
	// Prepare creates everything that a task needs to start immediately: image, networks,
	// volumes, files and container.
	Prepare(ctx context.Context, task *swarmv1.Task, files []File) error
	// Notice returns what users must know about a prepared task: that its image is not the one that they expect,
	// or that its data may be lost. It returns "" if there is nothing.
	Notice(ctx context.Context, task *swarmv1.Task) (string, error)
	// ForeignWriter returns a running container that writes to a named volume of a task, or to a directory that
	// has its home here, and belongs to a task of another node ID, such as this machine's before it joined again.
	// It returns nil if there is none.
	ForeignWriter(ctx context.Context, task *swarmv1.Task) (*Writer, error)
	// Start starts a task and returns when it is ready. It waits for a health check without a
	// limit, and for the task's ports a few seconds. If the task ends before that, it returns an
	// [*ExitError] or [ErrFinished]. After a [*SetupError], Prepare and Start may be called again.
	Start(ctx context.Context, task *swarmv1.Task) (extension.Readiness, error)
	// AwaitReady blocks until a task whose readiness was Awaited accepts connections. It returns
	// an error if that cannot be determined.
	AwaitReady(ctx context.Context, task *swarmv1.Task) error
	// Wait blocks until a started task has ended. It returns nil if the task succeeded, and an
	// [*ExitError] if it failed.
	Wait(ctx context.Context, task *swarmv1.Task) error
	// Stop stops a task, and kills it after its grace period. It returns nil if the task does not
	// exist.
	Stop(ctx context.Context, task *swarmv1.Task) error
	// Remove removes everything that was created for a task, even if it is running.
	Remove(ctx context.Context, task *swarmv1.Task) error
	// Status returns the task's container and its host ports; nil for those that do not exist.
	Status(ctx context.Context, task *swarmv1.Task) (*swarmv1.ContainerStatus, *swarmv1.PortStatus, error)
	// Logs passes the task's log to emit, in lines or parts of long ones. With Follow, it returns when the task
	// has ended, else at the end of the log. It leaves the messages' Context empty.
	Logs(ctx context.Context, task *swarmv1.Task, options *swarmv1.LogSubscriptionOptions, emit func(*swarmv1.LogMessage) error) error
	// Clean removes everything that was created for other tasks of this node: they were
	// unassigned while no agent ran. The node is that of the last Configure; what belongs to
	// other nodes is left. If a given task has ended and its container runs, Clean stops that.
	Clean(ctx context.Context, tasks []*swarmv1.Task) error
}

// File is a secret or a config in a task's container.
type File struct {
	// Path is the absolute path in the container.
	Path     string
	UID, GID string
	Mode     fs.FileMode
	Data     []byte // never written to a disk
}

// Writer has the names of a container and of a volume that it has mounted writable.
type Writer struct{ Container, Volume string }

// ErrFinished is returned for tasks that ended successfully before they were ready.
var ErrFinished = errors.New("the task has finished")

// SetupError is returned for a task that has not started, but may start once it is prepared again: another container
// has one of its host ports, or its container or one of its networks was removed from the engine.
type SetupError struct{ Err error }

func (e *SetupError) Error() string { return e.Err.Error() }

func (e *SetupError) Unwrap() error { return e.Err }

// NewVolumesError is returned by Prepare if a task with the note AwayFromHome needs new anonymous volumes. The task has
// no container then. Volumes has an empty name for each of their targets.
type NewVolumesError struct{ Volumes map[string]string }

func (*NewVolumesError) Error() string { return "the task's new volumes belong on another node" }

// ExitError is returned for tasks that failed.
type ExitError struct {
	Code int
	// Cause is additional information from the engine, such as "out of memory"; may be "".
	Cause string
}

func (e *ExitError) Error() string { return extension.ExitMessage(e.Code, e.Cause) }

type reporterKey struct{}

// WithWaitReporter returns a copy of ctx with which Start calls report with the reason why its task is not ready.
func WithWaitReporter(ctx context.Context, report func(reason string)) context.Context {
	return context.WithValue(ctx, reporterKey{}, report)
}

// ReportWait calls the function of WithWaitReporter, if ctx has one.
func ReportWait(ctx context.Context, reason string) {
	if report, ok := ctx.Value(reporterKey{}).(func(string)); ok {
		report(reason)
	}
}
