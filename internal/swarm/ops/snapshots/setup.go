package snapshots

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/agent/volumecopy"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/resource"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/snapshot"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/swarm/ops/snapshots/catalog"
)

func (j *job) setup(ctx context.Context, r snapshot.SetupRequest) error {
	view, err := j.view(ctx)
	if err != nil {
		return err
	}
	s := snapshot.SettingsOf(view.Secrets.ByName(snapshot.SettingsName))
	if s == nil && r.Repository == nil {
		return errNotSetUp
	}
	s = cmp.Or(s, &snapshot.Settings{Schedule: snapshot.DefaultSchedule, Keep: snapshot.DefaultKeep})
	if r.Repository != nil || r.Schedule != "" {
		s.Since = time.Now().UTC()
	}
	s.Repository = *cmp.Or(r.Repository, &s.Repository)
	s.Schedule = cmp.Or(r.Schedule, s.Schedule)
	s.Keep = cmp.Or(r.Keep, s.Keep)
	if _, err := skeplabel.ParseSchedule(s.Schedule); err != nil {
		return dockerapi.Invalid("invalid schedule: %v", err)
	}
	if err := applyTestAndLimit(s, r); err != nil {
		return dockerapi.Invalid("%v", err)
	}
	if !r.Off {
		if err := checkSettings(s); err != nil {
			return dockerapi.Invalid("%v", err)
		}
	}
	if r.Repository != nil {
		if err := j.prepareRepository(ctx, view, s); err != nil {
			return fmt.Errorf("the swarm does not use %s: %w", s.Repository, err)
		}
	}
	if r.Off {
		s = nil
	}
	return j.change(ctx, func(ctx context.Context, v *store.View, control swarmv1.ControlClient) error {
		return resource.ReplacePrivate(ctx, control, snapshot.SettingsName, v.Secrets.ByName(snapshot.SettingsName), s)
	})
}

// applyTestAndLimit changes the schedule of tests and the limit of uploads as a request says.
func applyTestAndLimit(s *snapshot.Settings, r snapshot.SetupRequest) error {
	if r.LimitUpload != nil {
		s.LimitUpload = *r.LimitUpload
	}
	if s.LimitUpload != 0 && s.LimitUpload < snapshot.MinLimitUpload {
		return fmt.Errorf("the limit of uploads must be 0 for none, or at least %dk", snapshot.MinLimitUpload>>10)
	}
	switch r.Test {
	case "":
	case snapshot.TestOff:
		s.Test = ""
		s.TestSince = time.Now().UTC()
	default:
		if _, err := skeplabel.ParseSchedule(r.Test); err != nil {
			return fmt.Errorf("invalid schedule of tests: %w", err)
		}
		s.Test = r.Test
		s.TestSince = time.Now().UTC()
	}
	return nil
}

// checkSettings returns an error if the swarm cannot save snapshots with this retention and repository.
func checkSettings(s *snapshot.Settings) error {
	if _, err := snapshot.KeepFlags(s.Keep); err != nil {
		return err
	}
	return s.Repository.Validate()
}

// prepareRepository creates the repository if there is none, and has each manager open it. It completes s.
func (j *job) prepareRepository(ctx context.Context, v *store.View, s *snapshot.Settings) error {
	client := j.client(s.Repository)
	client.Warn = func(text string) { j.say("%s", text) }
	isNew, err := client.Init(ctx)
	if isNew {
		j.say("Created the repository %s.", s.Repository)
	} else if err == nil {
		_, err = client.Ask(ctx, "unlock")
	}
	if err == nil {
		s.RepositoryID, err = client.ID(ctx)
	}
	if err != nil {
		return err
	}
	if s.Repository = client.Repository; s.Repository.IsLocal() {
		j.say("Warning: unless another server has %s, the snapshots are lost with this machine.", s.Repository)
	}
	if !isNew {
		j.warnOfOtherUsers(ctx, &catalog.Catalog{Client: client, Swarm: v.Cluster().GetId()})
	}
	request, _ := json.Marshal(s) // it cannot fail
	check := func(ctx context.Context, n volumecopy.Node) error { return n.CheckRepository(ctx, request) }
	j.Engines.Ready(ctx)
	for n := range v.Nodes.ByRole(swarmv1.NodeRole_MANAGER) {
		if tasks.NodeDown(n) {
			j.say("Warning: the manager %s is down, and was not checked.", localvolume.NodeOf(n))
			continue
		}
		if n.GetId() != j.Node.Local().NodeID {
			if err := j.Engines.OnNode(ctx, n.GetId(), check); err != nil {
				return fmt.Errorf("on the manager %s: %w", localvolume.NodeOf(n), err)
			}
		}
		j.say("The manager %s can write to the repository.", localvolume.NodeOf(n))
	}
	return nil
}

// warnOfOtherUsers names the other swarms and programs that have saved to a repository.
func (j *job) warnOfOtherUsers(ctx context.Context, c *catalog.Catalog) {
	if err := c.Load(ctx); err != nil {
		j.say("Warning: it is unknown whether others use this repository: %v.", err)
		return
	}
	var users []string
	for _, e := range newestOfOtherSwarms(c, c.Entries) {
		users = append(users, fmt.Sprintf("%s, last at %s", swarmOf(e), timeOf(e)))
	}
	if hosts := c.OtherHosts(); len(hosts) > 0 {
		users = append(users, "other programs on "+words.List(words.First(hosts, 5)))
	}
	if len(users) > 0 {
		j.say("Warning: this repository has the snapshots of %s. If it is still in use there, give this swarm a repository of its own: "+
			"all users of one repository can read and delete each other's data, and their checks lock each other out.",
			strings.Join(users, "; and of "))
	}
}

// CheckRepository is volumecopy.Config.CheckRepository. The request has the settings of a setup on another manager.
func (c *Controller) CheckRepository(ctx context.Context, request []byte) error {
	var settings snapshot.Settings
	if err := json.Unmarshal(request, &settings); err != nil {
		return err
	}
	if !c.Node.Local().Manager {
		return errors.New("its manager does not run")
	}
	id, err := c.client(settings.Repository).ID(ctx)
	if err == nil && id != settings.RepositoryID {
		return errors.New("that address leads to another repository there")
	}
	return err
}
