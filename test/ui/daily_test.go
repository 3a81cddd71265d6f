//go:build linux

package ui_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/lab/labtest"
)

// doDailyWork uses the dialogs that create and edit. Both nodes must be active, and it leaves them so.
func doDailyWork(t *testing.T, c *cluster, b *browser) {
	const odd = "ODD=  a=b\r\n\"c\" "
	config := createContents(t, c, b)
	file := &swarm.ConfigReferenceFileTarget{Name: "/site", UID: "0", GID: "0", Mode: 0o444}
	c.createFrom(t, "store", "echo kept >>/data/file; exec tiny sleep 1h", func(s *swarm.ServiceSpec) {
		s.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.labels.disk==ssd"}}
		container := s.TaskTemplate.ContainerSpec
		container.Env, container.StopSignal = []string{odd}, "SIGKILL"
		container.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: "/data"}}
		container.Configs = []*swarm.ConfigReference{{ConfigID: config, ConfigName: "site", File: file}}
	})
	c.createFrom(t, "report", "echo done", func(s *swarm.ServiceSpec) {
		s.Mode.ReplicatedJob = &swarm.ReplicatedJob{TotalCompletions: new(uint64(0)), MaxConcurrent: new(uint64(1))}
	})

	b.press(t, "Nodes")
	b.press(t, "n1")
	b.press(t, "Labels")
	b.wantText(t, "dialog[open]", "Labels of n1") // before that, fill would find the link
	b.fill(t, "Labels", "disk=ssd")
	b.picture(t, "labels")
	b.save(t, "Save")
	b.wantText(t, "#details", "disk=ssd")
	c.wantTask(t, "store", swarm.TaskStateRunning)

	b.openDialog(t, "store", "Constraints")
	b.fill(t, "Constraints", "node.hostname==n9")
	b.press(t, "Save")
	b.wantText(t, "dialog[open]", "No available node meets these constraints")
	b.picture(t, "constraints")
	b.fill(t, "Constraints", "node.platform.os==linux")
	b.save(t, "Save anyway")

	b.press(t, "Volumes")
	b.press(t, "Move data")
	b.wantText(t, "dialog[open]", "The tasks of store that mount it stop")
	b.picture(t, "move")
	b.save(t, "Move")
	b.wantText(t, "#rows", "n1 (older, left by a move)")
	b.picture(t, "volumes")

	b.openDialog(t, "store", "Environment")
	b.focus(t, "Variables")
	b.typeText(t, "NEW=1\r")
	b.picture(t, "environment")
	b.save(t, "Save")
	b.press(t, "Limits")
	b.wantText(t, "dialog[open]", "Available nodes that meet its constraints")
	b.fill(t, "Memory reservation", "16m")
	b.picture(t, "limits")
	b.save(t, "Save")
	found, err := c.api.ServiceInspect(t.Context(), "store", client.ServiceInspectOptions{})
	if err != nil {
		t.Fatal(err)
	}
	task := found.Service.Spec.TaskTemplate
	env, reserved := task.ContainerSpec.Env, task.Resources.Reservations
	if !slices.Equal(env, []string{"NEW=1", odd}) || reserved.MemoryBytes != 16<<20 {
		t.Errorf("the service is %s", found.Raw)
	}

	b.openDialog(t, "report", "Run now")
	b.save(t, "Run")
	c.wantTask(t, "report", swarm.TaskStateComplete)

	b.press(t, "Configs")
	b.press(t, "site")
	b.press(t, "Change")
	b.wantText(t, "dialog[open]", "the tasks of store are replaced")
	b.fill(t, "Text", "listen 8080\r<b>root</b> /www\r")
	b.picture(t, "change config")
	b.press(t, "Save")
	b.wantText(t, "pre.content", "listen 8080\n<b>root</b> /www")
	b.picture(t, "config")
	if _, err := c.api.ServiceRemove(t.Context(), "store", client.ServiceRemoveOptions{}); err != nil {
		t.Fatal(err)
	}
}

// createContents creates a secret from a text, and a config from a file. It returns the config's ID.
func createContents(t *testing.T, c *cluster, b *browser) string {
	b.press(t, "Secrets")
	b.press(t, "Create a secret")
	b.fill(t, "Name", "key")
	b.fill(t, "Stack", "vault")
	b.fill(t, "Text", "s3cret")
	b.picture(t, "create secret")
	b.save(t, "Create")
	b.wantText(t, "#rows", "vault_key")
	b.picture(t, "secrets")
	b.press(t, "vault_key")
	b.wantText(t, "#details", "com.docker.stack.namespace=vault")

	const data = "\xff\x00\r\n\n"
	path := filepath.Join(t.TempDir(), "site")
	if err := os.WriteFile(path, []byte(data), 0o600); err != nil {
		t.Fatal(err)
	}
	b.press(t, "Configs")
	b.press(t, "Create a config")
	b.fill(t, "Name", "site")
	b.do(t, chromedp.SetUploadFiles("#field-file", []string{path}))
	b.save(t, "Create")
	found, err := c.api.ConfigInspect(t.Context(), "site", client.ConfigInspectOptions{})
	if err != nil || string(found.Config.Spec.Data) != data {
		t.Fatalf("the config has %q, %v", found.Config.Spec.Data, err)
	}
	return found.Config.ID
}

// editOnDocker edits the service web of Docker's own swarm mode, which cannot change secrets.
func editOnDocker(t *testing.T, c *cluster, b *browser) {
	b.openDialog(t, "web", "Environment")
	b.fill(t, "Variables", "A=1\rB=2")
	b.save(t, "Save")
	found, err := c.api.ServiceInspect(t.Context(), "web", client.ServiceInspectOptions{})
	if err != nil || !slices.Equal(found.Service.Spec.TaskTemplate.ContainerSpec.Env, []string{"A=1", "B=2"}) {
		t.Errorf("the service is %s, %v", found.Raw, err)
	}
	b.press(t, "Secrets")
	b.press(t, "Create a secret")
	b.fill(t, "Name", "key")
	b.fill(t, "Text", "s3cret")
	b.save(t, "Create")
	b.eventually(t, "a secret without a link to change it",
		`document.querySelector('#rows a') && !document.querySelector('a[href$="/content"]')`)
}

// openDialog opens a dialog on the page of a service.
func (b *browser) openDialog(t *testing.T, service, link string) {
	t.Helper()
	b.press(t, "Services")
	b.press(t, service)
	b.press(t, link)
	b.eventually(t, "a dialog", "document.querySelector('dialog[open]')")
}

// save presses the button of a dialog, and waits until that has closed.
func (b *browser) save(t *testing.T, button string) {
	t.Helper()
	b.press(t, button)
	b.eventually(t, "a closed dialog", "!document.querySelector('dialog[open]')")
}

// createFrom creates a service that runs a command of sh, after a change of its spec.
func (c *cluster) createFrom(t *testing.T, name, script string, change func(*swarm.ServiceSpec)) {
	t.Helper()
	spec := swarm.ServiceSpec{Annotations: swarm.Annotations{Name: name}}
	spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: image, Command: []string{"/bin/sh", "-c", script}}
	change(&spec)
	if _, err := c.api.ServiceCreate(t.Context(), client.ServiceCreateOptions{Spec: spec}); err != nil {
		t.Fatal(err)
	}
}

// wantTask waits until a service has a task in a state.
func (c *cluster) wantTask(t *testing.T, service string, state swarm.TaskState) {
	t.Helper()
	labtest.Eventually(t, waitTimeout, func() error {
		options := client.TaskListOptions{Filters: client.Filters{}.Add("service", service)}
		tasks, err := c.api.TaskList(t.Context(), options)
		if err == nil && !slices.ContainsFunc(tasks.Items, func(t swarm.Task) bool { return t.Status.State == state }) {
			err = fmt.Errorf("no task of %s is %s", service, state)
		}
		return err
	})
}
