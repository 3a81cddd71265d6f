//go:build linux

package chaos_test

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	api "github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/lab/labtest"
)

// recoveryLimit is how long the swarm may take to recover after the last fault has ended.
const recoveryLimit = 2 * time.Minute

// checkRecovery waits until all runs and answers, nothing is left over, and skep doctor is clean. Then every
// acknowledged write must be there, and nothing may have run twice. It returns how long it has waited.
func (s *swarm) checkRecovery(t *testing.T) time.Duration {
	t.Helper()
	var lost []string
	checks := []func(context.Context) error{
		s.checkNodes, s.checkServices, s.checkJob, s.checkContainers, s.checkNetworks, s.checkTraffic,
		func(context.Context) error { return s.checkLedger(t) },
		func(ctx context.Context) error { return s.checkDoctorIsClean(ctx, s.manager()) },
		func(ctx context.Context) (err error) {
			lost, err = s.client.lost(ctx, s.manager())
			return err
		},
	}
	took := labtest.Eventually(t, recoveryLimit, func() error {
		for _, check := range checks {
			if err := check(t.Context()); err != nil {
				return err
			}
		}
		return nil
	})
	if len(lost) > 0 {
		t.Fatalf("the database lacks %d acknowledged writes: %v", len(lost), lost)
	}
	twice, err := filepath.Glob(filepath.Join(s.journal, "*.twice"))
	must(t, err)
	if len(twice) > 0 {
		t.Fatalf("these have run twice: %v", twice)
	}
	if due := int(time.Since(s.deployed.Truncate(time.Minute)).Minutes()); len(s.runs) > due {
		t.Fatalf("the job has run %d times, but was due %d times", len(s.runs), due)
	}
	return took
}

func (s *swarm) awaitNodes(t *testing.T) {
	t.Helper()
	labtest.Eventually(t, recoveryLimit, func() error { return s.checkNodes(t.Context()) })
}

// checkNodes checks that each machine is one ready node with its role and address, and no rotation goes on.
func (s *swarm) checkNodes(context.Context) error {
	var nodes []api.Node
	if err := labtest.Get(s.manager().DaemonHost, "/nodes", &nodes); err != nil {
		return err
	}
	var got, want []string
	for _, n := range nodes {
		reachable := n.ManagerStatus != nil && n.ManagerStatus.Reachability == api.ReachabilityReachable
		got = append(got, fmt.Sprintln(n.Description.Hostname, n.Status.State, n.Status.Addr, reachable))
	}
	for _, m := range s.machines {
		want = append(want, fmt.Sprintln(m.Name, api.NodeStateReady, m.address(), m.manager))
	}
	if err := sameSet("the nodes", got, want); err != nil {
		return err
	}
	var cluster api.Swarm
	err := labtest.Get(s.manager().DaemonHost, "/swarm", &cluster)
	if cluster.RootRotationInProgress {
		return fmt.Errorf("the rotation of the CA goes on")
	}
	return err
}

// checkServices checks that all replicas run, and that no update goes on. A fault may have paused one.
func (s *swarm) checkServices(context.Context) error {
	for name, replicas := range map[string]int{"shop_web": 3, "shop_db": 1, "shop_agent": machines} {
		var service api.Service
		if err := labtest.Get(s.manager().DaemonHost, "/services/"+name, &service); err != nil {
			return err
		}
		if u := service.UpdateStatus; u != nil && u.State == api.UpdateStateUpdating {
			return fmt.Errorf("the update of %s goes on", name)
		}
		tasks, err := labtest.Tasks(s.manager().DaemonHost, name)
		if err != nil {
			return err
		}
		waits := slices.ContainsFunc(tasks, func(t labtest.Task) bool { return t.State != "running" })
		if waits || len(tasks) != replicas {
			return fmt.Errorf("%s has the tasks %v, want %d that run", name, tasks, replicas)
		}
	}
	return nil
}

// checkJob checks that the run for this minute is complete, and records the runs.
func (s *swarm) checkJob(context.Context) error {
	minute := time.Now().Truncate(time.Minute)
	var tasks []api.Task
	if err := labtest.Get(s.manager().DaemonHost, "/tasks?"+labtest.Filters("service=shop_job"), &tasks); err != nil {
		return err
	}
	complete := minute.Before(s.deployed) // not due yet
	for _, t := range tasks {
		s.runs[t.JobIteration.Index] = true
		// A run that a fault has delayed into this minute takes the place of the one that is due.
		complete = complete || (t.Status.State == api.TaskStateComplete && t.Status.Timestamp.After(minute))
	}
	if !complete {
		return fmt.Errorf("the job has not run since %s", minute.Format(time.TimeOnly))
	}
	return nil
}

// checkContainers checks that the engines run the tasks and the solos, and have no other containers than those
// and the tasks' history.
func (s *swarm) checkContainers(context.Context) error {
	tasks, err := labtest.Tasks(s.manager().DaemonHost, "shop_web", "shop_db", "shop_agent", ledgerService)
	if err != nil {
		return err
	}
	var history []api.Task
	if err := labtest.Get(s.manager().DaemonHost, "/tasks", &history); err != nil {
		return err
	}
	var got []string
	want := slices.Collect(maps.Keys(s.solos))
	for _, t := range tasks {
		want = append(want, t.Name)
	}
	for _, m := range s.machines {
		var containers []struct {
			Names []string
			State string
		}
		if err := labtest.Get(m.Host(), "/containers/json?all=1", &containers); err != nil {
			return err
		}
		for _, c := range containers {
			name := strings.TrimPrefix(c.Names[0], "/")
			known := slices.ContainsFunc(history, func(t api.Task) bool { return strings.HasSuffix(name, "."+t.ID) })
			if c.State == "running" {
				got = append(got, name)
			} else if !known {
				return fmt.Errorf("%s has the container %s, which is %s", m.Name, name, c.State)
			}
		}
	}
	return sameSet("the running containers", got, want)
}

// checkNetworks checks that no engine has a network twice, or one that nothing has asked for.
func (s *swarm) checkNetworks(context.Context) error {
	for _, m := range s.machines {
		var networks []struct{ Name string }
		if err := labtest.Get(m.Host(), "/networks", &networks); err != nil {
			return err
		}
		allowed := []string{"bridge", "host", "none", "docker_gwbridge", "ingress", "shop_back", "ledger_default"}
		for _, n := range networks {
			i := slices.Index(allowed, n.Name)
			if i < 0 {
				return fmt.Errorf("%s has the networks %v", m.Name, networks)
			}
			allowed = slices.Delete(allowed, i, i+1)
		}
	}
	return nil
}

// checkTraffic checks that each machine's port takes a write, and that names lead to the right containers.
func (s *swarm) checkTraffic(ctx context.Context) error {
	for _, m := range s.machines {
		if err := s.client.write(ctx, m); err != nil {
			return err
		}
		agents, err := request(ctx, m, "/reach/tasks.agent")
		if err != nil {
			return err
		}
		if len(agents) != machines {
			return fmt.Errorf("tasks.agent has the addresses %v, want %d", agents, machines)
		}
	}
	for name, address := range s.solos {
		got, err := request(ctx, s.manager(), "/reach/"+name)
		if err != nil {
			return err
		}
		if err := sameSet("the addresses of "+name, got, []string{address}); err != nil {
			return err
		}
	}
	return nil
}

func sameSet(what string, got, want []string) error {
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		return fmt.Errorf("%s are %q, want %q", what, got, want)
	}
	return nil
}
