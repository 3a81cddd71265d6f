package docker_test

import (
	"fmt"
	"log/slog"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/lib/faultlog"
	"github.com/skep/skep/internal/swarm/agent/executor/docker"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestRun_namesAContainerIfItsSocketCannotBeReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engine, missing := newFake(t), filepath.Join(t.TempDir(), "docker.sock")
		engine.Handle("GET", "/containers/json", func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `[{"Id":"a","Names":["/proxy.1.t1"],"Mounts":[{"Source":%q}]},{"Id":"b"}]`, missing)
		})
		engine.Handle("GET", "/containers/a/json", func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, `{"State":{"Pid":-1}}`)
		})
		var journal faultlog.Journal
		e, err := docker.New(docker.Config{
			Address: engine.Address(), Dial: enginetest.Dial(engine.Engine),
			Logger: journal.Logger(slog.New(slog.DiscardHandler)),
		})
		if err != nil {
			t.Fatal(err)
		}
		e.ServeSockets(missing, "")
		go func() { _ = e.Run(t.Context()) }() // it always returns nil
		time.Sleep(time.Second)
		if got, _ := journal.Entries(); len(got) != 1 || !strings.Contains(got[0].Text, "container: proxy.1.t1") {
			t.Errorf("got the faults %v, want one about proxy.1.t1", got)
		}
	})
}
