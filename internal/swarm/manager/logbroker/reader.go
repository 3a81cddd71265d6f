package logbroker

import (
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/lib/wake"
)

// maxReaders is the total number of concurrent subscriptions.
const maxReaders = 1000

// SubscribeLogs streams the logs of the selected tasks, and with Follow also new logs, until no
// selected task can write any more. Nodes whose logs are missing are listed in the error at the
// end.
func (b *Broker) SubscribeLogs(request *swarmv1.SubscribeLogsRequest, stream grpc.ServerStreamingServer[swarmv1.SubscribeLogsMessage]) error {
	if empty(request.GetSelector()) {
		return status.Error(codes.InvalidArgument, "select services, tasks or nodes")
	}
	r, err := b.currentLeader(stream.Context())
	if err != nil {
		return err
	}
	s, err := r.subscribe(request)
	if err != nil {
		return err
	}
	defer r.unsubscribe(s)
	for {
		// Check for the end before taking the messages, so that none are left in the buffer.
		ended, again, warning := r.progress(s)
		messages, closed := s.buffer.take()
		if len(messages) > 0 {
			if err := stream.Send(&swarmv1.SubscribeLogsMessage{Messages: messages}); err != nil {
				return err
			}
		}
		switch {
		case closed != nil:
			return closed
		case ended:
			return warning
		}
		if err := r.wait(stream, s, again); err != nil {
			return err
		}
	}
}

func (r *leaderState) wait(stream grpc.ServerStream, s *subscription, until time.Time) error {
	var alarm <-chan time.Time
	if !until.IsZero() {
		timer := time.NewTimer(time.Until(until))
		defer timer.Stop()
		alarm = timer.C
	}
	select {
	case <-s.buffer.changed:
	case <-s.changed:
	case <-alarm:
	case <-r.done:
		return errStopped
	case <-stream.Context().Done():
		return stream.Context().Err()
	}
	return nil
}

func (r *leaderState) subscribe(request *swarmv1.SubscribeLogsRequest) (*subscription, error) {
	s := &subscription{
		id: randomid.New(), selector: request.GetSelector(), options: request.GetOptions(),
		buffer: newBuffer(), changed: wake.New(), sources: map[string]*source{},
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.subscriptions) >= maxReaders {
		return nil, status.Errorf(codes.ResourceExhausted, "all %d log subscriptions are in use: end some", maxReaders)
	}
	r.subscriptions[s.id] = s
	s.begin(r.store.View(), time.Now())
	for id := range s.sources {
		r.notify(id)
	}
	return s, nil
}

func (r *leaderState) unsubscribe(s *subscription) {
	s.buffer.close(errClosed)
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.subscriptions, s.id)
	for id := range s.sources {
		r.notify(id)
	}
}

func (r *leaderState) progress(s *subscription) (ended bool, again time.Time, warning error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if ended, again = s.ended(time.Now()); ended {
		warning = s.warning()
	}
	return ended, again, warning
}
