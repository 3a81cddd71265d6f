//go:build linux

package docker_test

import (
	"archive/tar"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/swarm/agent/executor/docker"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/testing/enginetest"
)

// BenchmarkRequests counts the requests to the engine for each task; bench/check compares them. The engine
// sends no events, so the numbers are the same in each run.
func BenchmarkRequests(b *testing.B) {
	for _, name := range []string{"start", "start_with_network", "replace", "replace_with_secret"} {
		b.Run(name, func(b *testing.B) {
			engine := newFake(b, "app:1")
			serveProgram(engine, name == "replace_with_secret")
			image, _ := engine.Image("app:1")
			e := run(b, engine, func(c *docker.Config) { c.Carrier, c.Files = carrier{}, memoryDir(b) })
			enginetest.Eventually(b, "the stream of events is open", func() bool {
				return len(engine.Requests("GET /info")) > 0
			})
			var old *swarmv1.Task
			next := func(i int) {
				t := task(fmt.Sprint("t", i), &swarmv1.ContainerSpec{
					Image: "app:1", Command: []string{"/app"},
					PullOptions: &swarmv1.ContainerSpec_PullOptions{
						Resolved: &swarmv1.ResolvedImage{Name: "app:1", Ids: []string{image.ID}},
					},
				})
				var files []executor.File
				switch name {
				case "start_with_network":
					t.Networks = []*swarmv1.NetworkAttachment{overlayAttachment(i)}
				case "replace_with_secret":
					files = []executor.File{{Path: "/secret", UID: strconv.Itoa(os.Geteuid()), GID: strconv.Itoa(os.Getegid())}}
				}
				launch(b, e, t, old, files)
				if strings.HasPrefix(name, "replace") {
					old = t
				}
			}
			next(0) // the first tasks have more to do
			next(1)
			engine.ForgetRequests()
			for i := range b.N {
				next(2 + i)
			}
			b.ReportMetric(float64(len(engine.Requests("")))/float64(b.N), "requests/task")
		})
	}
}

// launch makes the agent's calls for a task until it runs. The task replaces old, unless that is nil.
func launch(b *testing.B, e *docker.Executor, t, old *swarmv1.Task, files []executor.File) {
	ctx := b.Context()
	if old != nil {
		t.DesiredState = swarmv1.TaskState_READY
		extension.SetNotes(t, extension.TaskNotes{Succeeds: old.GetId()})
	}
	errs := []error{e.Prepare(ctx, t, files)}
	_, err := e.Notice(ctx, t)
	if errs = append(errs, err); old != nil {
		errs = append(errs, e.Stop(ctx, old))
		_, _, err = e.Status(ctx, old)
		errs = append(errs, err)
	}
	_, startErr := e.Start(ctx, t)
	_, _, err = e.Status(ctx, t)
	if err := errors.Join(append(errs, startErr, err)...); err != nil {
		b.Fatal(err)
	}
	waiting, cancel := context.WithTimeout(ctx, 20*time.Millisecond)
	defer cancel()
	if err := e.Wait(waiting, t); waiting.Err() == nil {
		b.Fatalf("the task has ended: %v", err)
	}
}

// serveProgram gives containers what the check of a successor looks at: a runtime, a log driver, their mounts and
// one file, /app.
func serveProgram(engine *fake, withSecret bool) {
	fields := map[string]any{
		"HostConfig": map[string]any{"Runtime": "runc", "LogConfig": map[string]string{"Type": "json-file"}},
		// A task that is not in its overlay network fails.
		"NetworkSettings": map[string]any{"Networks": map[string]any{"front": struct{}{}}},
	}
	if withSecret {
		fields["Mounts"] = []map[string]string{{"Type": "bind", "Destination": "/secret"}}
	}
	engine.Say("/containers/{id}/json", fields)
	archive := func(w http.ResponseWriter, r *http.Request) {
		if path := r.URL.Query().Get("path"); path != "/app" && path != "/" {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		w.Header().Set("X-Docker-Container-Path-Stat", base64.StdEncoding.EncodeToString([]byte(`{"mode":493}`)))
		_ = tar.NewWriter(w).WriteHeader(&tar.Header{Name: "app"})
	}
	engine.Handle("HEAD", "/containers/{id}/archive", archive)
	engine.Handle("GET", "/containers/{id}/archive", archive)
}

func overlayAttachment(i int) *swarmv1.NetworkAttachment {
	return &swarmv1.NetworkAttachment{
		Addresses: []string{fmt.Sprintf("10.0.%d.%d/16", i/250, 2+i%250)},
		Network: &swarmv1.Network{
			Id: "w1", Ipam: &swarmv1.IPAMOptions{Configs: []*swarmv1.IPAMConfig{{Subnet: "10.0.0.0/16"}}},
			Spec: &swarmv1.NetworkSpec{
				Annotations: &swarmv1.Annotations{Name: "front"}, DriverConfig: &swarmv1.Driver{Name: "overlay"},
			},
		},
	}
}
