package swarmcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/docker/dockerhost"
)

// scriptedManager returns its responses in order, and repeats the last one. Each is a status and a body, or
// empty for a failed connection.
type scriptedManager []string

func (s *scriptedManager) RoundTrip(*http.Request) (*http.Response, error) {
	code, body, _ := strings.Cut((*s)[0], " ")
	if len(*s) > 1 {
		*s = (*s)[1:]
	}
	status, err := strconv.Atoi(code)
	if err != nil {
		return nil, errors.New("connection refused")
	}
	return &http.Response{StatusCode: status, Status: code, Body: io.NopCloser(strings.NewReader(body))}, nil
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
		"from an odd hostname": {script: []string{started, ended("m", "a;b", "")}, out: "rm id1/db id1/wal\n"},
		"undone":               {script: []string{started, ended("m", "n1", "disk full")}, err: "stays on n1: disk full"},
		"overtaken":            {script: []string{started, ended("other", "n1", "")}, err: "no longer known"},
		"there already":        {script: []string{`200 {"ID":""}`, ""}, out: "db is on n2 already"},
		"detached":             {script: []string{started, ""}, detach: true, out: "--cancel db"},
		"interrupted":          {script: []string{started, moving("copying", 1)}, out: "--cancel db", err: "status 130"},
		"manager gone":         {script: []string{started, ""}, err: "cannot follow"},
		"denied":               {script: []string{started, `403 {"message":"no"}`, ended("m", "n1", "")}, err: "): no"},
		"older manager":        {script: []string{`404 {"message":"page not found"}`}, err: "its skep is too old"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, interrupt := context.WithTimeout(t.Context(), time.Hour)
				defer interrupt()
				var out strings.Builder
				client := &command.ExtensionClient{Endpoint: &dockerhost.Endpoint{}, HTTP: &http.Client{Transport: &c.script}}
				move := volumeMove{manager: volumeClient{client}, name: "db", node: "n2", detach: c.detach, out: &out}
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
	const volume = `200 {"Current":{"Node":{"Hostname":"n1"}},"Standby":{"Time":"2027-01-01T09:35:02Z"}}`
	for node, warns := range map[string]bool{"n1": false, "n2": true} {
		script := scriptedManager{volume, `200 {"Verified":true}`}
		manager := volumeClient{&command.ExtensionClient{Endpoint: &dockerhost.Endpoint{}, HTTP: &http.Client{Transport: &script}}}
		var out strings.Builder
		err := useVolume(t.Context(), manager, "db", node, &out)
		if err != nil || strings.Contains(out.String(), "db.older-20270101-093502") != warns {
			t.Errorf("%s: %v:\n%s", node, err, &out)
		}
	}
}
