package cli_test

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/docker/dockerhost"
)

// installSwarm saves the context of skep install, for a swarm with one answer to all requests.
func installSwarm(t *testing.T, status int, body string) {
	if _, err := os.Stat(command.DaemonSocket); err == nil {
		t.Skip("this machine runs skep daemon, which commands would prefer")
	}
	api := newFakeAPI(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	})
	api.Start()
	c, err := dockerhost.ReadContext("skep", os.Getenv)
	if err != nil {
		t.Fatal(err)
	}
	c.Host = api.host()
	if err := c.Save(); err != nil {
		t.Fatal(err)
	}
}

func TestCommands_adviseDockerCommandsThatReachTheSwarm(t *testing.T) {
	installSwarm(t, http.StatusOK, doctorReport(`{"Check":"node","Cause":"It is down.","Remedy":"Run docker node rm n2."}`))
	for line, want := range map[string]string{
		"doctor":        "Run docker --context skep node rm n2.",
		"doctor --json": "Run docker node rm n2.",
		"node ls":       "run docker --context skep node ls",
	} {
		_, out, errs := skep(line)
		if !strings.Contains(out+errs, want) {
			t.Errorf("skep %s prints %s%s, want %q", line, out, errs, want)
		}
	}
}

func TestCommands_nameTheContextIfItMayBeTheWrongOne(t *testing.T) {
	installSwarm(t, http.StatusServiceUnavailable, `{"message":"This node is not a swarm manager."}`)
	for _, line := range []string{"ps shop", "status", "volume ls"} {
		_, _, errs := skep(line)
		if !strings.Contains(errs, "(docker context skep)") {
			t.Errorf("skep %s prints %s", line, errs)
		}
	}
}
