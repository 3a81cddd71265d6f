//go:build linux

package network_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab"
)

// startFollowing starts commands of `tiny follow`, and waits until they are connected. Each channel receives the rest
// of a command's output when it has ended.
func startFollowing(t *testing.T, clients map[string]*exec.Cmd) map[string]chan string {
	t.Helper()
	said := map[string]chan string{}
	for client, cmd := range clients {
		out, err := cmd.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		cmd.Stderr = cmd.Stdout
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		lines := bufio.NewScanner(out)
		if !lines.Scan() || lines.Text() != "following" {
			t.Fatalf("no response to %s: %s", client, lines.Text())
		}
		said[client] = make(chan string, 1)
		go func() {
			var all []string
			for lines.Scan() {
				all = append(all, lines.Text())
			}
			_ = cmd.Wait()
			said[client] <- strings.Join(all, "\n")
		}()
	}
	return said
}

func TestLostNode_endsTheConnectionsToItsTasks(t *testing.T) {
	s := newCluster(t, 2, 1)
	here, there := s.nodes[0], s.nodes[1]
	s.network(t, "webnet", "--attachable")
	s.service(t, "clock", "--network", "webnet", "--constraint", "node.hostname=="+there.Name, "--publish", "8085:80")
	here.container(t, "probe", "--network", "webnet")
	eventually(t, func() error { return s.fromClient("get", "http://"+here.addr+":8085/").asError() })
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	probe := here.containerName("probe")
	said := startFollowing(t, map[string]*exec.Cmd{
		"a container": here.dockerCommand(ctx, "unix://"+here.Socket, "exec", probe, "tiny", "follow", "http://clock/ticks/10m"),
		// skep itself forwards connections to loopback.
		"the machine": s.Lab.Command(ctx, here.Name, s.clientExe, "follow", "http://127.0.0.1:8085/ticks/10m"),
		"a visitor":   s.Lab.Command(ctx, lab.Hub, s.clientExe, "follow", "http://"+here.addr+":8085/ticks/10m"),
	})
	if err := s.Lab.Crash(t.Context(), there.Name); err != nil {
		t.Fatal(err)
	}
	// The connections last until another task can take the clients.
	here.docker("service", "update", "--detach", "--constraint-rm", "node.hostname=="+there.Name, "clock").ok(t)
	// These clients only read, and send a TCP keepalive after 5 seconds. By themselves they give up with a timeout.
	defer time.AfterFunc(40*time.Second, cancel).Stop()
	for client, report := range said {
		if text := <-report; !strings.Contains(text, "connection reset") && !strings.Contains(text, "connection abort") {
			t.Errorf("the connection of %s was not reset: %s", client, text)
		}
	}
}

func (w networkTest) daemonRestart(t *testing.T) {
	here, there := w.nodes[1], w.nodes[2]
	w.service(t, "clock", "--network", "webnet", "--constraint", "node.hostname=="+there.Name, "--publish", "8085:80")
	const url, stretch = "http://clock/ticks/", 8 * time.Second
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	clients := map[string]*exec.Cmd{
		"a container on " + here.Name: here.dockerCommand(ctx, "unix://"+here.Socket, "exec", here.containerName("probe"), "tiny", "follow", url+stretch.String()),
		"a visitor of " + there.Name:  w.Lab.Command(ctx, lab.Hub, w.clientExe, "follow", "http://"+there.addr+":8085/ticks/"+stretch.String()),
		"a visitor of " + here.Name:   w.Lab.Command(ctx, lab.Hub, w.clientExe, "follow", "http://"+here.addr+":8085/ticks/"+stretch.String()),
	}
	said := startFollowing(t, clients)
	for _, n := range []*node{here, there} {
		must(t, n.Kill())
	}
	// Services must stay reachable while skep is stopped.
	for _, n := range []*node{here, there} {
		w.fromClient("get", "http://"+n.addr+":8085/").wantOutput(t, "hello from clock.")
	}
	for _, n := range []*node{here, there} {
		n.Daemon.Start(t)
	}
	for client, report := range said {
		text := <-report
		var lines int
		var pause string
		if _, err := fmt.Sscanf(text, "%d lines, longest pause %s", &lines, &pause); err != nil || strings.Contains(text, "tiny: ") {
			t.Errorf("the connection of %s was interrupted: %s", client, text)
			continue
		}
		if d, err := time.ParseDuration(pause); err != nil || d > time.Second || lines < 60 {
			t.Errorf("the connection of %s stalled: %s", client, text)
		}
	}
	must(t, w.AwaitReady(t.Context()))
	began := time.Now()
	eventually(t, func() error { return w.checkDiscovery("probe", "web", "shop", "clock") })
	t.Logf("all names resolved correctly %s after the nodes were ready", time.Since(began).Round(10*time.Millisecond))
}

func (w networkTest) engineRestart(t *testing.T) {
	n := w.nodes[2]
	if err := errors.Join(w.Lab.Stop(t.Context(), n.Name), w.Lab.Start(t.Context(), n.Name)); err != nil {
		t.Fatal(err)
	}
	must(t, w.AwaitReady(t.Context()))
	eventually(t, func() error { return n.engine("start", n.containerName("probe")).asError() })
	eventually(t, func() error {
		if tasks, err := w.tasks("web", "shop"); err != nil || len(tasks) != 3 {
			return fmt.Errorf("running tasks: %v %w", tasks, err)
		}
		return w.checkDiscovery("probe", "web", "shop")
	})
	for _, url := range w.urls("8080") {
		w.fromClient("get", url).wantOutput(t, "hello from web.")
	}
}
