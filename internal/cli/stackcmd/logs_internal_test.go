package stackcmd

import (
	"bufio"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/model/wire"
)

func TestParseSince_readsWhatDockerDoes(t *testing.T) {
	now := time.Date(2027, 1, 31, 12, 0, 0, 0, time.FixedZone("", 3600))
	for text, want := range map[string]string{
		"": "", "1800000000.5": "1800000000.5", "90m": "2027-01-31T10:30:00+01:00", "2027-01-30": "2027-01-30T00:00:00+01:00",
		"2027-01-30 08:15": "2027-01-30T08:15:00+01:00", "2027-01-30T08:15:01.25Z": "2027-01-30T08:15:01.25Z",
	} {
		if got, err := parseSince(text, now); got != want || err != nil {
			t.Errorf("%q: got %q, %v; want %q", text, got, err, want)
		}
	}
	if got, err := parseSince("2d", now); err == nil {
		t.Errorf("2d: got %q", got)
	}
}

func TestLogPrinter_keepsReportsApartFromLines(t *testing.T) {
	const body = `{"Service":"shop_web","Task":"1","Text":"one"}
{"Service":"shop_web","Task":"1","Notice":true,"Text":"skep: node n2 is down"}
{"Service":"other","Task":"n\u001b2","Stderr":true,"Text":"two"}
{"Service":"shop_web","Task":"2","Text":"three"}
`
	const want = "\x1b[36mweb.1 |\x1b[0m one\n\x1b[33mother.n 2 |\x1b[0m two\n\x1b[36mweb.2     |\x1b[0m three\n"
	for end, wantErr := range map[string]string{"": "incomplete", `{"Error":"n2 is lost"}` + "\n": "n2 is lost", `{"Te`: "broken off"} {
		var out, notices strings.Builder
		p := &logPrinter{out: bufio.NewWriter(&out), notices: &notices, colored: true, prefix: "shop_"}
		err := p.printAll(logOf(t, body+end))
		if err == nil || !strings.Contains(err.Error(), wantErr) {
			t.Errorf("after %q: got %v, want %q", end, err, wantErr)
		}
		if out.String() != want || notices.String() != "skep: node n2 is down\n" {
			t.Errorf("after %q: got %q and the reports %q", end, out.String(), notices.String())
		}
	}
}

// logOf returns the log of a manager that sends body.
func logOf(t *testing.T, body string) *skepclient.Lines[wire.LogLine] {
	t.Helper()
	manager := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, body) }))
	t.Cleanup(manager.Close)
	docker, err := client.New(client.WithHost("tcp://" + manager.Listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	lines, err := skepclient.New(docker).Logs(t.Context(), skepclient.LogsOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = lines.Close() })
	return lines
}
