package deploy

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/deploy/progress"
)

const (
	logLines   = 20
	maxLog     = 256 << 10 // bytes
	logTimeout = 15 * time.Second
)

// report prints the error and the end of the log of the last failed task of each service that is not done.
func (r *rollout) report(ctx context.Context) {
	for _, s := range r.steps {
		task := s.status.Culprit
		if task == nil || s.status.State == progress.Done {
			continue
		}
		r.printf("")
		r.printf("Task %s of %s: %s", task.ID, s.Name, cmp.Or(task.Status.Err, task.Status.Message))
		if task.Status.State == swarm.TaskStateRejected {
			continue // it has never run
		}
		log, err := r.readLog(ctx, task)
		for line := range strings.Lines(log) {
			r.printf("  | %s", strings.TrimRight(line, "\r\n"))
		}
		if err != nil {
			r.printf("  Its log cannot be read: %v", err)
		} else if log == "" {
			r.printf("  Its log is empty.")
		}
		r.printf("")
	}
}

func (d *Deployment) readLog(ctx context.Context, task *swarm.Task) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	options := client.TaskLogsOptions{ShowStdout: true, ShowStderr: true, Tail: strconv.Itoa(logLines)}
	stream, err := d.api.TaskLogs(ctx, task.ID, options)
	if err != nil {
		return "", err
	}
	defer stream.Close()
	var log bytes.Buffer
	if c := task.Spec.ContainerSpec; c != nil && c.TTY {
		_, err = io.Copy(&log, io.LimitReader(stream, maxLog))
	} else {
		_, err = stdcopy.StdCopy(&log, &log, io.LimitReader(stream, maxLog))
	}
	return log.String(), err
}
