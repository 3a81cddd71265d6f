package docker_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/container"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/testing/enginetest"
)

const stamp = "2026-01-02T03:04:05.000000006Z"

// frame returns a log message in the engine's format. stream is 1 for standard output, 2 for
// standard error.
func frame(stream byte, text string) []byte {
	head := make([]byte, 8)
	head[0] = stream
	binary.BigEndian.PutUint32(head[4:], uint32(len(text)))
	return append(head, text...)
}

// emitted returns the lines that the executor emits for an engine's log.
func emitted(t testing.TB, terminal bool, body []byte) []string {
	engine := newFake(t)
	engine.Handle("GET", "/containers/{id}/logs", func(w http.ResponseWriter, r *http.Request) {
		if q := r.URL.Query(); q.Get("timestamps") != "1" || q.Get("details") != "1" {
			t.Errorf("query: %s", r.URL.RawQuery)
		}
		_, _ = w.Write(body)
	})
	e := run(t, engine)
	engine.AddContainer(enginetest.Container{ID: "c1", Name: "web.3.t1", Config: fmt.Appendf(nil, `{"Tty":%t,"Labels":{"skep.task":"t1"}}`, terminal)})
	engine.SetState("c1", container.State{Status: container.StateExited})
	var lines []string
	err := e.Logs(t.Context(), task("t1", nil), nil, func(m *swarmv1.LogMessage) error {
		line := fmt.Sprintf("%d %s %q", m.GetStream(), m.GetTimestamp().AsTime().Format("15:04:05"), m.GetData())
		for _, a := range m.GetAttrs() {
			line += " " + a.GetKey() + "=" + a.GetValue()
		}
		lines = append(lines, line)
		return nil
	})
	if err != nil {
		lines = append(lines, err.Error())
	}
	return lines
}

func TestLogs_emitsWholeLines(t *testing.T) {
	part := strings.Repeat("x", 16<<10)
	long := strings.Repeat(part, 15)
	frames := func(all ...[]byte) []byte { return bytes.Join(all, nil) }
	for name, test := range map[string]struct {
		terminal bool
		body     []byte
		want     []string
	}{
		"both streams":                 {false, frames(frame(1, stamp+"  a\n"), frame(2, stamp+"  b\n")), []string{`1 03:04:05 "a\n"`, `2 03:04:05 "b\n"`}},
		"details":                      {false, frame(1, stamp+" a=1%2C2,b=x+y a b\n"), []string{`1 03:04:05 "a b\n" a=1,2 b=x y`}},
		"an empty line":                {false, frame(1, stamp+"  \n"), []string{`1 03:04:05 "\n"`}},
		"parts mixed with other lines": {false, frames(frame(1, stamp+"  a"), frame(2, stamp+"  b\n"), frame(1, stamp+"  c\n")), []string{`1 03:04:05 "a"`, `2 03:04:05 "b\n"`, `1 03:04:05 "c\n"`}},
		"no end":                       {false, frame(1, stamp+"  a"), []string{`1 03:04:05 "a"`, `1 03:04:05 "\n"`}},
		"a line without end":           {false, bytes.Repeat(frame(1, stamp+"  "+part), 17), []string{fmt.Sprintf("1 03:04:05 %q", long+part), fmt.Sprintf("1 03:04:05 %q", part), `1 03:04:05 "\n"`}},
		"a terminal":                   {true, []byte(stamp + " a=1 a\r\n" + stamp + " a=1 b\r\n"), []string{`1 03:04:05 "a\r\n" a=1`, `1 03:04:05 "b\r\n" a=1`}},
		"a terminal, long lines":       {true, []byte(stamp + "  " + part + stamp + "  b c\n"), []string{fmt.Sprintf("1 03:04:05 %q", part+"b c\n")}},
		"an error of the engine":       {false, frame(3, "no space left"), []string{"error from daemon in stream: no space left"}},
	} {
		t.Run(name, func(t *testing.T) {
			if got := emitted(t, test.terminal, test.body); strings.Join(got, "\n") != strings.Join(test.want, "\n") {
				t.Errorf("got  %.300q\nwant %.300q", got, test.want)
			}
		})
	}
}
