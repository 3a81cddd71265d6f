package manager

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/skep/skep/internal/swarm/manager/store"
)

// A change of the leader is normal and must not be logged as an error.
func TestRetry_logsAChangeOfTheLeaderAsDebug(t *testing.T) {
	for err, want := range map[error]string{
		store.ErrNotLeader: "level=DEBUG", store.ErrLeadershipLost: "level=DEBUG", errors.New("no space left"): "level=ERROR",
	} {
		ctx, end := context.WithCancel(t.Context())
		log := &logged{then: end}
		m := &Manager{log: slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))}
		m.retry(ctx, "work", func(context.Context) error { return err })
		if !strings.Contains(log.text, want) {
			t.Errorf("%v is logged as %q, want %s", err, log.text, want)
		}
	}
}

// logged records the log output, and calls then after each write.
type logged struct {
	text string
	then func()
}

func (l *logged) Write(p []byte) (int, error) {
	l.text += string(p)
	l.then()
	return len(p), nil
}
