package logapi

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
)

const (
	// logResumeTimeout is how long a log waits for a new leader, with logResumePause between attempts.
	logResumeTimeout = time.Minute
	logResumePause   = 250 * time.Millisecond
)

// logStream is a subscription to logs that continues with the next leader.
type logStream struct {
	client swarmv1.LogsClient
	// request has the positions of all received lines. Its Resume is nil until a leader has sent some.
	request *swarmv1.SubscribeLogsRequest
	stream  swarmv1.Logs_SubscribeLogsClient
}

func (l *logStream) subscribe(ctx context.Context) (err error) {
	l.stream, err = l.client.SubscribeLogs(ctx, l.request)
	return err
}

// next returns the next messages, or io.EOF at the end of a complete log.
func (l *logStream) next(ctx context.Context) ([]*swarmv1.LogMessage, error) {
	batch, err := l.stream.Recv()
	deadline := time.Now().Add(logResumeTimeout)
	for l.canResume(err) && time.Now().Before(deadline) {
		if err := backoff.Sleep(ctx, logResumePause); err != nil {
			return nil, err
		}
		if err = l.subscribe(ctx); err == nil {
			batch, err = l.stream.Recv()
		}
	}
	if err != nil {
		return nil, err
	}
	if batch.GetCheckpoint() != nil {
		l.record(batch.GetCheckpoint())
	}
	return batch.GetMessages(), nil
}

func (l *logStream) canResume(err error) bool {
	code := status.Code(err)
	return l.request.GetResume() != nil && (code == codes.Unavailable || code == codes.Aborted)
}

func (l *logStream) record(changes *swarmv1.LogCheckpoint) {
	if l.request.GetResume() == nil {
		l.request.Resume = &swarmv1.LogCheckpoint{Tasks: map[string]*swarmv1.LogPosition{}}
	}
	for id, position := range changes.GetTasks() {
		if position.GetState() == swarmv1.LogPosition_FORGOTTEN {
			delete(l.request.Resume.Tasks, id)
		} else {
			l.request.Resume.Tasks[id] = position
		}
	}
}
