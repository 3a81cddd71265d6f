package logbroker

import (
	"cmp"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

const (
	// maxReaders is the total number of concurrent subscriptions.
	maxReaders = 1000
	// maxBatch is the size in bytes from which on a message to a reader gets no further line.
	maxBatch = 1 << 20
)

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
	s, positions, err := r.subscribe(request)
	if err != nil {
		return err
	}
	defer r.unsubscribe(s, errClosed)
	// The first message is sent even if it is empty: it shows the reader that the subscription can be resumed.
	if err := send(stream, positions); err != nil {
		return err
	}
	for {
		entries, ended, again, err := r.take(s)
		switch {
		case ended:
			return err
		case len(entries) > 0:
			err = send(stream, entries)
		default:
			err = r.wait(stream, s, again)
		}
		if err != nil {
			return err
		}
	}
}

// send sends entries in one or more messages, each with the positions after its lines.
func send(stream swarmv1.Logs_SubscribeLogsServer, entries []entry) error {
	for {
		m := &swarmv1.SubscribeLogsMessage{Checkpoint: &swarmv1.LogCheckpoint{Tasks: map[string]*swarmv1.LogPosition{}}}
		last := map[string]*entry{}
		for size := 0; size < maxBatch && len(entries) > 0; entries = entries[1:] {
			e := &entries[0]
			if e.message != nil {
				m.Messages = append(m.Messages, e.message)
			}
			if e.taskID != "" {
				last[e.taskID] = e
			}
			size += e.size
		}
		for id, e := range last {
			m.Checkpoint.Tasks[id] = &swarmv1.LogPosition{State: e.state, Offsets: e.position.Encode()}
		}
		if err := stream.Send(m); err != nil || len(entries) == 0 {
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
	case <-s.changed:
	case <-alarm:
	case <-r.done:
		return errStopped
	case <-stream.Context().Done():
		return stream.Context().Err()
	}
	return nil
}

func (r *leaderState) subscribe(request *swarmv1.SubscribeLogsRequest) (*subscription, []entry, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.subscriptions) >= maxReaders {
		return nil, nil, status.Errorf(codes.ResourceExhausted, "all %d log subscriptions are in use: end some", maxReaders)
	}
	v := r.store.View()
	s, positions := newSubscription(v, request, time.Now())
	r.subscriptions[s] = true
	for _, from := range s.sources {
		r.ask(v, from)
	}
	return s, positions, nil
}

func (r *leaderState) unsubscribe(s *subscription, reason error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s.err = cmp.Or(s.err, reason)
	delete(r.subscriptions, s)
	for id, from := range s.sources {
		from.cancelRequest(time.Now())
		r.notify(id)
	}
}

// take is like [subscription.take], and also returns the error with which the subscription has ended.
func (r *leaderState) take(s *subscription) (entries []entry, ended bool, again time.Time, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	select {
	case <-r.done: // the nodes are not lost: they have left for the next leader
		s.err = errStopped
	default:
	}
	if s.err != nil {
		return nil, true, time.Time{}, s.err
	}
	entries, ended, again = s.take(r.store.View(), time.Now())
	if ended {
		err = s.warning()
	}
	return entries, ended, again, err
}
