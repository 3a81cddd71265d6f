package logapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/api/managercall"
	"github.com/skep/skep/internal/swarm/api/swarmapi/convert"
	"github.com/skep/skep/internal/swarm/model/wire"
)

const (
	// newServicesInterval is how often a followed log looks for new services. It reads those from their first line.
	newServicesInterval = time.Second
	// maxTaskNames is the number of cached names of tasks at which the cache is emptied.
	maxTaskNames = 10_000
)

var errNewServices = errors.New("the log has new services")

// mergedLog is one subscription to the logs of several services. The leader merges them by time.
type mergedLog struct {
	control          swarmv1.ControlClient // limited to the user
	stacks, services []string              // the names that were asked for
	stream           *logStream

	// round is the context of the subscription. It is canceled with errNewServices when a search has found some.
	round    context.Context
	endRound context.CancelCauseFunc
	search   sync.WaitGroup

	serviceNames, taskNames map[string]string // by ID
}

// mergedLogs streams the logs of each service and stack in the query.
func (s Router) mergedLogs(w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	options, err := logOptions(r)
	if err != nil {
		return err
	}
	l := &mergedLog{
		stacks: r.URL.Query()["stack"], services: r.URL.Query()["service"],
		stream:       &logStream{request: &swarmv1.SubscribeLogsRequest{Selector: &swarmv1.LogSelector{}, Options: options}},
		serviceNames: map[string]string{}, taskNames: map[string]string{},
	}
	if l.control, err = s.Node.Control(r.Context()); err != nil {
		return err
	}
	if l.stream.client, err = s.Node.Logs(r.Context()); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer l.search.Wait()
	defer cancel()
	if err := l.subscribe(ctx); err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	w.WriteHeader(http.StatusOK)
	return passLogs(ctx, l.next, &logWriter{w: w, format: l})
}

// list returns the names of the services that the log has now, by ID.
func (l *mergedLog) list(ctx context.Context) (map[string]string, error) {
	ctx, cancel := context.WithTimeout(ctx, managercall.Timeout)
	defer cancel()
	all, err := l.control.ListServices(ctx, &swarmv1.ListServicesRequest{})
	names := map[string]string{}
	for _, s := range all.GetServices() {
		a := s.GetSpec().GetAnnotations()
		stack := a.GetLabels()[swarmv1.LabelStack]
		hasLog := s.GetSpec().GetTask().GetLogDriver().GetName() != "none" // or else it would count as missing
		if slices.Contains(l.services, a.GetName()) || hasLog && stack != "" && slices.Contains(l.stacks, stack) {
			names[s.GetId()] = a.GetName()
		}
	}
	return names, err
}

// subscribe adds the services that exist now to the subscription, and continues it at the received positions.
func (l *mergedLog) subscribe(ctx context.Context) error {
	names, err := l.list(ctx)
	if err != nil {
		return err
	}
	selector := l.stream.request.GetSelector()
	for id, name := range names {
		if l.serviceNames[id] == "" {
			selector.ServiceIds, l.serviceNames[id] = append(selector.ServiceIds, id), name
		}
	}
	if len(l.serviceNames) == 0 {
		return errdefs.ErrNotFound.WithMessage("no such stack or service with a log")
	}
	l.round, l.endRound = context.WithCancelCause(ctx)
	if l.stream.request.GetOptions().GetFollow() {
		l.search.Go(l.searchNewServices)
	}
	return l.stream.subscribe(l.round)
}

// searchNewServices ends the round when there is a new service. Errors are left to the subscription, which has them too.
func (l *mergedLog) searchNewServices() {
	for backoff.Sleep(l.round, newServicesInterval) == nil {
		names, _ := l.list(l.round)
		for id := range names {
			if l.serviceNames[id] == "" {
				l.endRound(errNewServices)
			}
		}
	}
}

// next is like [logStream.next], and finds the names of the tasks in the messages.
func (l *mergedLog) next(ctx context.Context) ([]*swarmv1.LogMessage, error) {
	messages, err := l.stream.next(l.round)
	if err != nil && errors.Is(context.Cause(l.round), errNewServices) {
		l.search.Wait()
		return nil, l.subscribe(ctx)
	}
	if len(l.taskNames) >= maxTaskNames {
		clear(l.taskNames)
	}
	for _, m := range messages {
		if id := m.GetContext().GetTaskId(); l.taskNames[id] == "" {
			l.taskNames[id] = l.findTaskName(ctx, id)
		}
	}
	return messages, err
}

func (l *mergedLog) findTaskName(ctx context.Context, id string) string {
	const shortID = 12
	ctx, cancel := context.WithTimeout(ctx, managercall.Timeout)
	defer cancel()
	found, err := l.control.GetTask(ctx, &swarmv1.GetTaskRequest{TaskId: id})
	task := found.GetTask()
	switch {
	case err != nil:
		return id[:min(len(id), shortID)]
	case task.GetSlot() > 0 || task.GetJobIteration() != nil:
		return strconv.FormatUint(task.GetSlot(), 10)
	}
	node, _ := l.control.GetNode(ctx, &swarmv1.GetNodeRequest{NodeId: task.GetNodeId()}) // it may have been removed
	return cmp.Or(node.GetNode().GetDescription().GetHostname(), task.GetNodeId())
}

func (l *mergedLog) line(out *bytes.Buffer, m *swarmv1.LogMessage, text []byte) {
	_ = json.NewEncoder(out).Encode(wire.LogLine{ // a buffer has no errors
		Time:    convert.Time(m.GetTimestamp()).UTC(),
		Service: l.serviceNames[m.GetContext().GetServiceId()], Task: l.taskNames[m.GetContext().GetTaskId()],
		Stderr: m.GetStream() == swarmv1.LogStream_LOG_STREAM_STDERR, Notice: m.GetNotice(),
		Text: strings.TrimSuffix(strings.TrimSuffix(string(text), "\n"), "\r"),
	})
}

func (l *mergedLog) fail(out *bytes.Buffer, err error) {
	_ = json.NewEncoder(out).Encode(wire.LogLine{Error: status.Convert(err).Message()}) // a buffer has no errors
}
