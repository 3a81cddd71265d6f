package image_test

import (
	"bufio"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/dockerapi/routertest"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/router/image"
	"github.com/skep/skep/internal/testing/enginetest"
	"github.com/skep/skep/internal/testing/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// harness is a server with the image routes over fake engines.
type harness struct {
	*routertest.Harness
	engines []*enginetest.Engine
}

func open(t *testing.T, engines ...*enginetest.Engine) *harness {
	t.Helper()
	return openWith(t, multiengine.Config{}, engines...)
}

func openWith(t *testing.T, cfg multiengine.Config, engines ...*enginetest.Engine) *harness {
	t.Helper()
	c := enginetest.Cluster(t, cfg, engines...)
	d := &harness{routertest.Open(t, dockerapi.Options{APIVersion: c.APIVersion}, image.New(c)), engines}
	d.Header = http.Header{"X-Registry-Auth": {"secret"}}
	return d
}

// message is one line of a progress stream.
type message struct {
	Stream, Status, ID, Error string
	ProgressDetail            map[string]any
	ErrorDetail               struct{ Message string }
}

func messagesIn(t *testing.T, stream string) (all []message) {
	t.Helper()
	lines := bufio.NewScanner(strings.NewReader(stream))
	for lines.Scan() {
		var m message
		if err := json.Unmarshal(lines.Bytes(), &m); err != nil {
			t.Fatalf("%v in %s", err, lines.Bytes())
		}
		all = append(all, m)
	}
	return all
}

// lastOf returns the last status of each node, and the error at the end of the stream.
func lastOf(all []message) (status map[string]string, err string) {
	status = map[string]string{}
	for _, m := range all {
		if m.ID != "" {
			status[m.ID] = m.Status
		}
	}
	if n := len(all); n > 0 {
		err = all[n-1].ErrorDetail.Message
	}
	return status, err
}

func streamsIn(all []message) (out []string) {
	for _, m := range all {
		if m.Stream != "" {
			out = append(out, m.Stream)
		}
	}
	return out
}

// with returns the names of the engines that have an image.
func with(engines []*enginetest.Engine, name string) (names []string) {
	for _, e := range engines {
		if e.HasImage(name) {
			names = append(names, e.Name())
		}
	}
	return names
}

func wantNames(t *testing.T, what string, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s: %q, want %q", what, got, want)
	}
}

// hangUp is a handler that closes the connection without a response.
func hangUp(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
