//go:build linux

package virtualengine

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/lab"
)

// cleanUp restores the initial state of every test: all machines are on, the
// engines have nothing but the image tiny, and the manager has noticed.
func (u *user) cleanUp() {
	u.t.Helper()
	s := u.testEnv
	err := s.cleanEngines(u.t.Context())
	if err != nil {
		// An engine that was killed while in a swarm may refuse to remove that
		// swarm's networks until it restarts.
		u.t.Logf("restarting the engines to clean them up again: %v", err)
		u.do((*lab.Lab).Stop, s.names()...)
		err = s.cleanEngines(u.t.Context())
	}
	if err != nil {
		u.t.Fatal(err)
	}
	u.awaitEngines(machines)
	u.eventually(commandTimeout, func() error {
		if left, err := u.mgr.get("/containers/json?all=1"); err != nil || strings.TrimSpace(string(left)) != "[]" {
			return fmt.Errorf("the manager still shows removed objects: %s %v", left, err)
		}
		// The manager learns of the removals from events, and a test may list the networks as its first step.
		var networks []struct{ Name string }
		list, err := u.mgr.get("/networks")
		if err := errors.Join(err, json.Unmarshal(list, &networks)); err != nil || len(networks) != len(builtInNetworks()) {
			return errors.Join(fmt.Errorf("the manager shows the networks %v", networks), err)
		}
		return nil
	})
}

// names returns the names of all machines.
func (s *testEnv) names() (names []string) {
	for _, m := range s.lab.Machines() {
		names = append(names, m.Name)
	}
	return names
}

// cleanEngines starts all machines and cleans up their engines.
func (s *testEnv) cleanEngines(ctx context.Context) error {
	if err := s.lab.Up(ctx, machines); err != nil {
		return fmt.Errorf("lab: %w", err)
	}
	errs := make([]error, machines)
	var wg sync.WaitGroup
	for i, m := range s.lab.Machines() {
		wg.Go(func() {
			if err := cleanEngine(ctx, m); err != nil {
				errs[i] = fmt.Errorf("sweep %s: %w", m.Name, err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

func cleanEngine(ctx context.Context, m lab.Machine) error {
	c, err := client.New(client.WithHost(m.Host()))
	if err != nil {
		return err
	}
	defer c.Close()
	containers, err := c.ContainerList(ctx, client.ContainerListOptions{All: true})
	if err != nil {
		return err
	}
	slots := make(chan struct{}, 8)
	var wg sync.WaitGroup
	errs := make([]error, len(containers.Items))
	for i, item := range containers.Items {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			errs[i] = removeContainer(ctx, c, item.ID)
		})
	}
	wg.Wait()
	return errors.Join(append(errs, leaveSwarm(ctx, c), removeNetworks(ctx, c), removeVolumes(ctx, c), removeImages(ctx, c))...)
}

func removeContainer(ctx context.Context, c *client.Client, id string) error {
	for tries := 0; ; tries++ {
		_, err := c.ContainerRemove(ctx, id, client.ContainerRemoveOptions{Force: true, RemoveVolumes: true})
		switch {
		case errdefs.IsNotFound(err), err != nil && strings.Contains(err.Error(), "already in progress"):
			return nil
		case err == nil || tries == 10 || !strings.Contains(err.Error(), "directory not empty"):
			return err
		}
		// An engine that has just started may still write to the directory.
		time.Sleep(200 * time.Millisecond)
	}
}

func leaveSwarm(ctx context.Context, c *client.Client) error {
	_, err := c.SwarmLeave(ctx, client.SwarmLeaveOptions{Force: true})
	if errdefs.IsUnavailable(err) { // the engine is in no swarm
		return nil
	}
	return err
}

func builtInNetworks() []string { return []string{"bridge", "host", "none"} }

func removeNetworks(ctx context.Context, c *client.Client) error {
	networks, err := c.NetworkList(ctx, client.NetworkListOptions{})
	if err != nil {
		return err
	}
	var errs []error
	for _, n := range networks.Items {
		if !slices.Contains(builtInNetworks(), n.Name) {
			_, err := c.NetworkRemove(ctx, n.ID, client.NetworkRemoveOptions{})
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

func removeVolumes(ctx context.Context, c *client.Client) error {
	volumes, err := c.VolumeList(ctx, client.VolumeListOptions{})
	if err != nil {
		return err
	}
	var errs []error
	for _, v := range volumes.Items {
		_, err := c.VolumeRemove(ctx, v.Name, client.VolumeRemoveOptions{Force: true})
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func removeImages(ctx context.Context, c *client.Client) error {
	images, err := c.ImageList(ctx, client.ImageListOptions{})
	if err != nil {
		return err
	}
	var refs []string
	for _, image := range images.Items {
		if !slices.Contains(image.RepoTags, tiny) {
			refs = append(refs, image.ID)
			continue
		}
		for _, ref := range append(image.RepoTags, image.RepoDigests...) {
			// A reference with the image's own ID stands for all of its names.
			if ref != tiny && !strings.HasSuffix(ref, "@"+image.ID) {
				refs = append(refs, ref)
			}
		}
	}
	// An image can be removed only after the images derived from it, and for two
	// that are equally old the list does not show which that is.
	for {
		var left []string
		var errs []error
		for _, ref := range refs {
			_, err := c.ImageRemove(ctx, ref, client.ImageRemoveOptions{Force: true, PruneChildren: true})
			if err != nil && !errdefs.IsNotFound(err) {
				left, errs = append(left, ref), append(errs, err)
			}
		}
		if len(left) == 0 || len(left) == len(refs) {
			return errors.Join(errs...)
		}
		refs = left
	}
}
