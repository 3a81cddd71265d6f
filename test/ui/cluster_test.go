//go:build linux

package ui_test

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/test/harness"
	"github.com/skep/skep/test/programs"
)

const (
	image = "shell:1"
	// waitTimeout detects hangs. It does not measure speed.
	waitTimeout = 2 * time.Minute
)

// cluster is two machines: a swarm with n1 as its manager, or the engines of skep manage.
type cluster struct {
	*harness.Swarm
	host string // of n1
	api  *client.Client
	// ofSkep is set for a swarm with managers of skep.
	ofSkep bool
}

// newMachines starts two engines.
func newMachines(t *testing.T) *cluster {
	t.Helper()
	chromium(t)
	labtest.Skip(t)
	cfg := lab.Config{Images: []string{shellImage(t)}, DockerdFlags: labtest.NoFirewall()}
	return &cluster{Swarm: harness.Machines(t, cfg, 2)}
}

// newManager starts skep manage in front of two engines.
func newManager(t *testing.T) *cluster {
	t.Helper()
	c := newMachines(t)
	base := filepath.Join(c.Dir, "manage")
	c.host = "unix://" + base + ".sock"
	c.Spawn(t, lab.Hub, "manage", c.Exe, "manage", "--state-dir", base, "-H", c.host, "nodes://"+c.Nodes[0].TCP()+","+c.Nodes[1].TCP())
	c.api = connect(t, c.host)
	return c
}

// newCluster starts a swarm of skep, or of Docker Engines alone.
func newCluster(t *testing.T, ofSkep bool) *cluster {
	t.Helper()
	c := newMachines(t)
	c.ofSkep = ofSkep
	if !ofSkep {
		c.Swarm = c.OfEngines()
	}
	if err := c.Form(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	c.host = c.Manager.DaemonHost
	c.api = connect(t, c.host)
	return c
}

// connect waits until an API answers.
func connect(t *testing.T, host string) *client.Client {
	t.Helper()
	api, err := client.New(client.WithHost(host))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = api.Close() })
	labtest.Eventually(t, waitTimeout, func() error {
		_, err := api.Ping(t.Context(), client.PingOptions{NegotiateAPIVersion: true})
		return err
	})
	return api
}

// shellImage returns a tar file with an image that has this machine's sh, and the program tiny.
func shellImage(t *testing.T) string {
	t.Helper()
	used, err := exec.Command("ldd", "/bin/sh").Output()
	if err != nil {
		t.Fatalf("find the libraries of sh: %v", err)
	}
	files := map[string][]byte{}
	read := func(name, path string) {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		files[strings.TrimPrefix(name, "/")] = text
	}
	read("bin/sh", "/bin/sh")
	read("bin/tiny", programs.Tiny(t))
	for _, library := range regexp.MustCompile(`/\S+`).FindAllString(string(used), -1) {
		read(library, library)
	}
	path := filepath.Join(t.TempDir(), "shell.tar")
	if err := labtest.SaveImage(path, files, image); err != nil {
		t.Fatal(err)
	}
	return path
}

// service creates a service that runs a command of sh.
func (c *cluster) service(t *testing.T, name, script string, replicas uint64) {
	t.Helper()
	delay := time.Second
	_, err := c.api.ServiceCreate(t.Context(), client.ServiceCreateOptions{Spec: swarm.ServiceSpec{
		Annotations: swarm.Annotations{Name: name},
		TaskTemplate: swarm.TaskSpec{
			ContainerSpec: &swarm.ContainerSpec{Image: image, Command: []string{"/bin/sh", "-c", script}},
			RestartPolicy: &swarm.RestartPolicy{Delay: &delay},
		},
		Mode: swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: &replicas}},
	}})
	if err != nil {
		t.Fatal(err)
	}
}

var linkPattern = regexp.MustCompile(`http://127\.0\.0\.1:\S+`)

// startUI runs skep ui, and returns the link to its first page.
func (c *cluster) startUI(t *testing.T) string {
	t.Helper()
	path := filepath.Join(c.Dir, "ui.log")
	output, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer output.Close()
	cmd := exec.Command(c.Exe, "ui", "--host", c.host, "--no-browser")
	cmd.Env = append(os.Environ(), "HOME="+c.Dir)
	cmd.Stdout, cmd.Stderr = output, output
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		stop, cancel := context.WithTimeout(context.Background(), waitTimeout)
		defer cancel()
		context.AfterFunc(stop, func() { _ = cmd.Process.Kill() })
		_ = cmd.Process.Signal(syscall.SIGTERM)
		if err := cmd.Wait(); err != nil || stop.Err() != nil {
			text, _ := os.ReadFile(path)
			t.Errorf("skep ui ended with %v:\n%s", err, text)
		}
	})
	var link string
	labtest.Eventually(t, waitTimeout, func() error {
		text, err := os.ReadFile(path)
		if link = linkPattern.FindString(string(text)); err == nil && link == "" {
			err = errors.New("skep ui prints no link: " + string(text))
		}
		return err
	})
	return link
}
