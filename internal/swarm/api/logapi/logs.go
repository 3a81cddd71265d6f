package logapi

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/api/managercall"
	"github.com/skep/skep/internal/swarm/api/swarmapi"
)

var errLogCut = errors.New("this manager has ended the log early: run the command again, with --since")

// logSource selects the logs of some tasks.
type logSource struct {
	of  *swarmv1.LogSelector
	tty bool // a terminal has a single stream, which is sent without frames
}

func serviceOutput(ctx context.Context, control swarmv1.ControlClient, ref string) (logSource, error) {
	s, err := swarmapi.FindService(ctx, control, ref)
	return logSource{&swarmv1.LogSelector{ServiceIds: []string{s.GetId()}}, s.GetSpec().GetTask().GetContainer().GetTty()}, err
}

func taskOutput(ctx context.Context, control swarmv1.ControlClient, ref string) (logSource, error) {
	t, err := swarmapi.FindTask(ctx, control, ref)
	return logSource{&swarmv1.LogSelector{TaskIds: []string{t.GetId()}}, t.GetSpec().GetContainer().GetTty()}, err
}

// logs returns a handler that streams logs. With the parameter follow, the stream lasts
// until the client disconnects.
func (s Router) logs(find func(context.Context, swarmv1.ControlClient, string) (logSource, error)) dockerapi.Handler {
	return func(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		options, err := logOptions(r)
		if err != nil {
			return err
		}
		if len(options.GetStreams()) == 0 {
			return dockerapi.Invalid("must specify at least one of 'stdout' or 'stderr'")
		}
		var wanted logSource
		err = managercall.Do(r.Context(), s.Node, func(ctx context.Context, control swarmv1.ControlClient) (err error) {
			wanted, err = find(ctx, control, vars["id"])
			return err
		})
		if err != nil {
			return err
		}
		client, err := s.Node.Logs(r.Context())
		if err != nil {
			return err
		}
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel() // cancels the subscription
		stream := &logStream{client: client, request: &swarmv1.SubscribeLogsRequest{Selector: wanted.of, Options: options}}
		if err := stream.subscribe(ctx); err != nil {
			return err
		}
		format := dockerFormat{tty: wanted.tty, timestamps: dockerapi.Bool(r, "timestamps"), details: dockerapi.Bool(r, "details")}
		w.Header().Set("Content-Type", logType(r, wanted.tty))
		w.WriteHeader(http.StatusOK)
		return passLogs(ctx, stream.next, &logWriter{w: w, format: format})
	}
}

func passLogs(ctx context.Context, next func(context.Context) ([]*swarmv1.LogMessage, error), lines *logWriter) error {
	for {
		if lines.flush() != nil {
			return nil // the client has disconnected
		}
		messages, err := next(ctx)
		for _, m := range messages {
			lines.add(m)
		}
		if err != nil {
			lines.end()
			switch {
			case errors.Is(err, io.EOF):
			case ctx.Err() != nil:
				lines.format.fail(&lines.out, errLogCut)
			default:
				lines.format.fail(&lines.out, err)
			}
			_ = lines.flush()
			return nil
		}
	}
}

func logType(r *http.Request, tty bool) string {
	if tty || dockerapi.VersionOf(r).Less(apiversion.Version{Major: 1, Minor: 42}) {
		return "application/vnd.docker.raw-stream"
	}
	return "application/vnd.docker.multiplexed-stream"
}

func logOptions(r *http.Request) (*swarmv1.LogSubscriptionOptions, error) {
	out := &swarmv1.LogSubscriptionOptions{Follow: dockerapi.Bool(r, "follow")}
	if dockerapi.Bool(r, "stdout") {
		out.Streams = append(out.Streams, swarmv1.LogStream_LOG_STREAM_STDOUT)
	}
	if dockerapi.Bool(r, "stderr") {
		out.Streams = append(out.Streams, swarmv1.LogStream_LOG_STREAM_STDERR)
	}
	since, err := dockerapi.Timestamp("since", r.URL.Query().Get("since"))
	if err != nil {
		return nil, err
	}
	if !since.IsZero() && since.Unix() != 0 { // some clients send 0 for no limit
		out.Since = timestamppb.New(since)
	}
	out.Tail, err = logTail(r.URL.Query().Get("tail"))
	return out, err
}

// logTail converts the parameter tail to the manager's format: 0 for all lines, -(n+1)
// for the last n.
func logTail(given string) (int64, error) {
	if given == "" || given == "all" {
		return 0, nil
	}
	n, err := strconv.ParseInt(given, 10, 64)
	switch {
	case err != nil:
		return 0, dockerapi.Invalid(`tail value must be a positive integer or "all"`)
	case n < 0:
		return 0, dockerapi.Invalid("negative tail values not supported")
	}
	return -n - 1, nil
}
