package swarmengine

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/pkg/stdcopy"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/swarm/agent/volumecopy"
)

const (
	logTimeout  = 10 * time.Second
	maxLogBytes = 64 << 10
)

// LastLines returns the end of the log of a task that has a container, as printable lines.
func (e *Engine) LastLines(ctx context.Context, t *swarmv1.Task, count int) (lines []string, _ error) {
	home, err := e.volumes.engineOf(t.GetNodeId())
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	resp, err := home.Do(ctx, engine.Request{
		Method: http.MethodGet, Path: "/containers/" + url.PathEscape(t.GetStatus().GetContainer().GetContainerId()) + "/logs",
		Query: url.Values{"stdout": {"1"}, "stderr": {"1"}, "tail": {strconv.Itoa(count)}},
	})
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, engine.ReadError(resp)
	}
	var text bytes.Buffer
	body := io.LimitReader(resp.Body, maxLogBytes)
	if t.GetSpec().GetContainer().GetTty() {
		_, err = text.ReadFrom(body)
	} else {
		_, err = stdcopy.StdCopy(&text, &text, body)
	}
	for line := range strings.Lines(text.String()) {
		lines = append(lines, volumecopy.PlainText(strings.TrimRight(line, "\r\n")))
	}
	return lines[max(0, len(lines)-count):], err
}
