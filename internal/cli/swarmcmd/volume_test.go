package swarmcmd

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/skepclient"
)

// scriptedManager returns its responses in order, and repeats the last one. Each is a status and a body, or
// empty for a failed connection.
type scriptedManager []string

// connect returns a client that gets one response on each connection.
func (s *scriptedManager) connect(t *testing.T) *skepclient.Client {
	t.Helper()
	docker, err := client.New(client.WithHost("tcp://scripted.invalid:1"), client.WithDialContext(s.dial))
	if err != nil {
		t.Fatal(err)
	}
	api := skepclient.New(docker)
	// A first answer keeps the client from asking for the version in the course of the script.
	*s = append([]string{"200 {}"}, *s...)
	if _, err := api.Self(t.Context()); err != nil {
		t.Fatal(err)
	}
	return api
}

func (s *scriptedManager) dial(context.Context, string, string) (net.Conn, error) {
	status, body, _ := strings.Cut((*s)[0], " ")
	if len(*s) > 1 {
		*s = (*s)[1:]
	}
	if status == "" {
		return nil, errors.New("connection refused")
	}
	near, far := net.Pipe()
	go func() {
		defer far.Close()
		if r, err := http.ReadRequest(bufio.NewReader(far)); err == nil {
			_, _ = io.Copy(io.Discard, r.Body)
			fmt.Fprintf(far, "HTTP/1.0 %s\r\nContent-Type: application/json\r\n\r\n%s", status, body)
		}
	}()
	return near, nil
}

func TestVolumeMove_followsTheMoveToItsEnd(t *testing.T) {
	const started = `200 {"ID":"m","Volumes":["db","wal"]}`
	moving := func(phase string, copied int) string {
		return fmt.Sprintf(`200 {"Move":{"ID":"m","Phase":%q,"Copied":%d,"Size":100}}`, phase, copied)
	}
	ended := func(id, host, why string) string {
		return fmt.Sprintf(`200 {"LastMove":{"ID":%q,"From":{"ID":"id1","Hostname":%q},"Error":%q}}`, id, host, why)
	}
	for name, c := range map[string]struct {
		script   scriptedManager
		detach   bool
		out, err string // parts of them
	}{
		"through an election": {
			script: []string{
				started, moving("stopping", 0), moving("copying", 50), moving("copying", 51),
				`503 {"message":"no leader"}`, "", moving("copying", 0), moving("copying", 120), ended("m", "n1", ""),
			},
			out: `Moving db, together with wal, to n2.
Stopping the tasks
Copying  50%  50B of 100B
Waiting for the managers: no leader
Copying   0%  0B of 100B
Copying 100%  120B of 120B
Moved db, wal to n2.
The older copy stays on n1. To remove it: docker volume rm n1/db n1/wal
`},
		"with a standby": {
			script: []string{started, `200 {"LastMove":{"ID":"m"},"Standby":{}}`},
			out:    "Keep the older copy until skep volume ls shows the new standby",
		},
		"from an odd hostname": {script: []string{started, ended("m", "a;b", "")}, out: "rm id1/db id1/wal\n"},
		"undone":               {script: []string{started, ended("m", "n1", "disk full")}, err: "stays on n1: disk full"},
		"overtaken":            {script: []string{started, ended("other", "n1", "")}, err: "no longer known"},
		"there already":        {script: []string{`200 {"ID":""}`, ""}, out: "db is on n2 already"},
		"detached":             {script: []string{started, ""}, detach: true, out: "--cancel db"},
		"interrupted":          {script: []string{started, moving("copying", 1)}, out: "--cancel db", err: "status 130"},
		"manager gone":         {script: []string{started, ""}, err: "cannot follow"},
		"denied":               {script: []string{started, `403 {"message":"no"}`, ended("m", "n1", "")}, err: "): no"},
		"Docker's manager":     {script: []string{`404 {"message":"page not found"}`}, err: "not a swarm manager of skep"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, interrupt := context.WithTimeout(t.Context(), managerPatience+time.Second)
				defer interrupt()
				var out strings.Builder
				move := volumeMove{manager: c.script.connect(t), name: "db", node: "n2", detach: c.detach, out: &out}
				err := move.run(ctx)
				if (err == nil) != (c.err == "") || !strings.Contains(fmt.Sprint(err), c.err) {
					t.Errorf("got the error %v, want %q", err, c.err)
				}
				if !strings.Contains(out.String(), c.out) {
					t.Errorf("got\n%swant\n%s", &out, c.out)
				}
			})
		})
	}
}

func TestVolumeUse_warnsOfAStandbyThatItPassesOver(t *testing.T) {
	const volume = `200 {"Current":{"Node":{"Hostname":"n1"}},"Standby":{"Node":{"Hostname":"n3"},"Time":"2027-01-01T09:35:02Z"}}`
	for node, warns := range map[string]bool{"n1": false, "n2": true} {
		script := scriptedManager{volume, `200 {"Verified":true}`}
		manager := script.connect(t)
		var out strings.Builder
		err := useVolume(t.Context(), manager, "db", node, &out)
		if err != nil || strings.Contains(out.String(), "db.older-20270101-093502") != warns {
			t.Errorf("%s: %v:\n%s", node, err, &out)
		}
	}
}
