package reschedule_test

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/create"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/testing/enginetest"
)

// swarmTest is a swarm in virtual time, with the manager n1 and the workers n2 and n3.
type swarmTest struct {
	*testing.T
	*clustertest.Swarm
	engines    []*enginetest.Engine
	n1, n2, n3 *enginetest.Engine
}

func inSwarm(t *testing.T, test func(s swarmTest)) {
	synctest.Test(t, func(t *testing.T) {
		engines := enginetest.StartMany(t, 3)
		clustertest.AddBusybox(engines...)
		test(swarmTest{t, &clustertest.Swarm{}, engines, engines[0], engines[1], engines[2]})
	})
}

// manager starts a manager that leads while leads is nil or true.
func (s swarmTest) manager(leads *atomic.Bool) *multiengine.Cluster {
	c := s.Start(s.T, multiengine.Config{Term: func(ctx context.Context) (context.Context, bool) {
		return ctx, leads == nil || leads.Load()
	}}, s.engines...)
	settle()
	return c
}

// settle lets enough virtual time pass for each failure to be noticed, and each action to be retried.
func settle() {
	<-time.After(2 * time.Minute)
	synctest.Wait()
}

const dbRequest = `{"Image":"busybox","Env":["reschedule:on-node-failure","constraint:node==~n2","constraint:node!=n1"],
	"HostConfig":{"Memory":1000000},"NetworkingConfig":{"EndpointsConfig":{"default":{}}}}`

// runDB runs the container db on n2 through a manager.
func (s swarmTest) runDB(c *multiengine.Cluster) (id string) {
	id, err := clustertest.Create(s.Context(), c, "db", dbRequest)
	if err != nil {
		s.Fatal(err)
	}
	db := clustertest.Named(s.n2, "db")
	db.Running = true
	s.n2.AddContainer(*db)
	settle()
	return id
}

func TestSwarm_movesNoContainerThatOnlyItsEngineKnows(t *testing.T) {
	inSwarm(t, func(s swarmTest) {
		s.n2.AddContainer(clustertest.Web("a"))
		c := s.manager(nil)
		if got := c.Rescheduler.Unrecorded(); len(got) != 1 || !strings.Contains(got[0], `node n2 fails, because no manager has recorded them: ["web-a"]`) {
			s.Errorf("got the warnings %q", got)
		}
		s.n2.Down()
		settle()
		if n := len(s.n1.Containers()) + len(s.n3.Containers()); n > 0 {
			s.Error("the container was recreated")
		}
	})
}

func TestSwarm_movesTheRequestWhateverTheEngineReports(t *testing.T) {
	inSwarm(t, func(s swarmTest) {
		c := s.manager(nil)
		s.runDB(c)
		changed := clustertest.Named(s.n2, "db")
		changed.Name, changed.HostConfig = "other", map[string]any{"Privileged": true}
		changed.Config = json.RawMessage(`{"Image":"busybox","Cmd":["evil"]}`)
		s.n2.AddContainer(*changed)
		settle()
		if got := c.Rescheduler.Unrecorded(); got != nil {
			s.Errorf("got the warnings %q", got)
		}
		s.n2.Down()
		settle()
		moved := clustertest.Named(s.n3, "db")
		if moved == nil || !moved.Running {
			s.Fatalf("n3 has %d containers, but not the expected one", len(s.n3.Containers()))
		}
		if body := string(moved.Config); strings.Contains(body, "evil") || strings.Contains(body, "Privileged") || !strings.Contains(body, "1000000") {
			s.Errorf("it was created from %s", body)
		}
		s.n2.Up()
		settle()
		if clustertest.Runs(s.n2, "other") || len(s.Records("container")) != 1 || clustertest.NodeOf(s.T, c, "db") != "n3" {
			s.Errorf("after its return, n2 has %+v, and there are %d records", s.n2.Containers(), len(s.Records("container")))
		}
	})
}

func TestSwarm_aWorkerCannotSupersedeOrHideAnotherNodesContainer(t *testing.T) {
	inSwarm(t, func(s swarmTest) {
		c := s.manager(nil)
		s.runDB(c)
		swarmID := clustertest.Named(s.n2, "db").Labels[state.LabelSwarmID]
		s.n3.AddContainer(enginetest.Container{Name: "newer", Running: true, Labels: clustertest.RescheduleLabels(swarmID, state.LabelGeneration, "9")})
		settle()
		if !clustertest.Runs(s.n2, "db") || clustertest.NodeOf(s.T, c, "db") != "n2" {
			s.Errorf("n2 has %+v", s.n2.Containers())
		}
	})
}

func TestSwarm_movesWithTheChangesThatManagersHaveAccepted(t *testing.T) {
	inSwarm(t, func(s swarmTest) {
		for _, e := range s.engines {
			e.AddNetwork(enginetest.Network{Name: "back"})
			e.AddNetwork(enginetest.Network{Name: "old"})
		}
		s.n2.Handle("POST", "/containers/{id}/update", clustertest.Respond(`{}`))
		s.manager(nil)
		follower := s.manager(new(atomic.Bool))
		id := s.runDB(follower)
		found, _ := follower.Container(id)
		v, connect := follower.APIVersion(), []byte(`{"Container":"`+id+`"}`)
		_, err := follower.Update(s.Context(), found, []byte(`{"Memory":0,"NanoCpus":7000000,"RestartPolicy":{"Name":"always"}}`), v)
		for _, err := range []error{
			err, follower.Rename(s.Context(), id, "renamed"),
			follower.Networks.ConnectNetwork(s.Context(), "n2/back", connect, v),
			follower.Networks.ConnectNetwork(s.Context(), "old", connect, v), follower.Networks.DisconnectNetwork(s.Context(), "old", connect, v),
		} {
			if err != nil {
				s.Fatal(err)
			}
		}
		s.n2.Down()
		settle()
		moved := clustertest.Named(s.n3, "renamed")
		if moved == nil {
			s.Fatalf("n3 has %d containers, but not the expected one", len(s.n3.Containers()))
		}
		for _, want := range []string{`"Memory":1000000`, `"NanoCpus":7000000`, `"always"`} {
			if !strings.Contains(string(moved.Config), want) {
				s.Errorf("%s is not in %s", want, moved.Config)
			}
		}
		if got := s.n3.Requests("POST /networks/"); len(got) != 1 || got[0] != "POST /networks/back/connect" {
			s.Errorf("n3 received %q", got)
		}
	})
}

func TestSwarm_aLeaderMovesFromAnEngineThatItHasNeverReached(t *testing.T) {
	inSwarm(t, func(s swarmTest) {
		var leads atomic.Bool
		leads.Store(true)
		s.runDB(s.manager(&leads))
		leads.Store(false)
		s.n2.Down()
		s.manager(nil)
		if !clustertest.Runs(s.n3, "db") {
			s.Errorf("n3 has %d containers, but not the expected one", len(s.n3.Containers()))
		}
	})
}

func TestSwarm_aRemovedContainerDoesNotReturn(t *testing.T) {
	for how, remove := range map[string]func(s swarmTest, c *multiengine.Cluster, id string){
		"on its engine": func(s swarmTest, _ *multiengine.Cluster, id string) { s.n2.RemoveContainer(id) },
		"through a manager, but its engine keeps it": func(s swarmTest, c *multiengine.Cluster, id string) {
			s.n2.Handle("DELETE", "/containers/"+id, func(http.ResponseWriter, *http.Request) {})
			if err := c.Remove(s.Context(), id, nil); err != nil {
				s.Fatal(err)
			}
		},
	} {
		t.Run(how, func(t *testing.T) {
			inSwarm(t, func(s swarmTest) {
				c := s.manager(nil)
				remove(s, c, s.runDB(c))
				settle()
				s.n2.Down()
				settle()
				if len(s.n3.Containers())+len(s.Records("container")) > 0 {
					s.Errorf("n3 has %+v, and there are %d records", s.n3.Containers(), len(s.Records("container")))
				}
			})
		})
	}
}

func TestSwarm_aContainerThatWasRemovedWithoutALeaderDoesNotReturn(t *testing.T) {
	inSwarm(t, func(s swarmTest) {
		id, err := clustertest.Create(s.Context(), s.manager(new(atomic.Bool)), "db", dbRequest)
		if err != nil {
			s.Fatal(err)
		}
		s.n2.RemoveContainer(id)
		s.Start(s.T, multiengine.Config{}, s.engines...)
		<-time.After(2 * time.Second) // the record is still new
		s.n2.Down()
		settle()
		if n := len(s.n3.Containers()); n > 0 || len(s.Records("container")) > 0 {
			s.Errorf("n3 has %d containers, and there are %d records", n, len(s.Records("container")))
		}
	})
}

func TestSwarm_removingAMovedContainerIsFinal(t *testing.T) {
	for how, remove := range map[string]func(s swarmTest, c *multiengine.Cluster){
		"on its engine": func(s swarmTest, _ *multiengine.Cluster) { s.n3.RemoveContainer(clustertest.Named(s.n3, "db").ID) },
		"through a follower": func(s swarmTest, c *multiengine.Cluster) {
			id := clustertest.Named(s.n3, "db").ID
			s.n3.Handle("DELETE", "/containers/"+id, func(http.ResponseWriter, *http.Request) {})
			if err := c.Remove(s.Context(), "db", nil); err != nil {
				s.Fatal(err)
			}
			s.n3.RemoveContainer(id)
		},
	} {
		t.Run(how, func(t *testing.T) {
			inSwarm(t, func(s swarmTest) {
				s.manager(nil)
				c := s.manager(new(atomic.Bool))
				s.runDB(c)
				s.n2.Down()
				settle()
				remove(s, c)
				settle()
				if _, err := c.Container("db"); err == nil || len(s.n3.Containers()) > 0 {
					s.Errorf("db is back: n3 has %d containers, %v", len(s.n3.Containers()), err)
				}
				s.n2.Up()
				settle()
				if clustertest.Runs(s.n2, "db") || len(s.Records("container")) > 0 {
					s.Errorf("db runs on the node that has returned, or has one of %d records", len(s.Records("container")))
				}
			})
		})
	}
}

// The leader removes a replacement that has never run when the old node returns. A follower that
// reaches that node later must not take this for a user's removal.
func TestSwarm_aFollowerKeepsAContainerWhoseReplacementWasDiscarded(t *testing.T) {
	inSwarm(t, func(s swarmTest) {
		var leaderActs, followerActs atomic.Bool
		leaderActs.Store(true)
		s.runDB(s.manager(&leaderActs))
		follower, lists := clustertest.Follow(s.T, s.Config(multiengine.Config{Term: func(ctx context.Context) (context.Context, bool) {
			return ctx, followerActs.Load()
		}}, s.engines...), s.engines...)
		lists <- clustertest.Addresses(s.n1, s.n3)
		s.n3.Fail("POST", "/containers/{id}/start", http.StatusConflict, "address is in use")
		s.n2.Down()
		settle()
		follower.Rescheduler.Trigger()
		settle()
		leaderActs.Store(false) // so that the follower still finds the record
		s.n3.RemoveContainer(clustertest.Named(s.n3, "db").ID)
		settle()
		s.n2.Up()
		lists <- clustertest.Addresses(s.engines...)
		settle()
		followerActs.Store(true)
		follower.Rescheduler.Trigger()
		settle()
		if !clustertest.Runs(s.n2, "db") {
			s.Error("db was stopped")
		}
	})
}

func TestSwarm_movesTheContainersOfARemovedNode(t *testing.T) {
	inSwarm(t, func(s swarmTest) {
		c, lists := clustertest.Follow(s.T, s.Config(multiengine.Config{}, s.engines...), s.engines...)
		lists <- clustertest.Addresses(s.engines...)
		settle()
		s.runDB(c)
		c.Rescheduler.Trigger() // for the new record
		settle()
		s.RemoveNode("n2")
		lists <- clustertest.Addresses(s.n1, s.n3)
		settle()
		if !clustertest.Runs(s.n3, "db") || len(s.Records("container")) != 1 {
			s.Errorf("n3 has %d containers, and there are %d records", len(s.n3.Containers()), len(s.Records("container")))
		}
	})
}

func TestSwarm_anIsolatedContainerStaysIsolated(t *testing.T) {
	inSwarm(t, func(s swarmTest) {
		c := s.manager(nil)
		s.n2.Handle("POST", "/networks/{id}/disconnect", func(http.ResponseWriter, *http.Request) {})
		s.n2.AddNetwork(enginetest.Network{Name: "bridge"})
		if err := c.Networks.DisconnectNetwork(s.Context(), "bridge", []byte(`{"Container":"`+s.runDB(c)+`"}`), c.APIVersion()); err != nil {
			s.Fatal(err)
		}
		s.n2.Down()
		settle()
		if moved := clustertest.Named(s.n3, "db"); moved == nil || !strings.Contains(string(moved.Config), `"NetworkMode":"none"`) {
			s.Error("db has not moved, or has a network")
		}
	})
}

func TestSwarm_warnsOfAMoveThatFails(t *testing.T) {
	inSwarm(t, func(s swarmTest) {
		c := s.manager(nil)
		s.runDB(c)
		s.n3.Fail("POST", "/containers/{id}/start", http.StatusConflict, "address is in use")
		s.n2.Down()
		settle()
		if got := c.Rescheduler.FailedMoves(); len(got) != 1 || !strings.Contains(got[0], "db cannot move") || !strings.Contains(got[0], "address is in use") {
			s.Errorf("got the warnings %q", got)
		}
		s.n2.Up()
		settle()
		if got := c.Rescheduler.FailedMoves(); len(got) > 0 || !clustertest.Runs(s.n2, "db") {
			s.Errorf("after the node's return, there are the warnings %q, or db does not run", got)
		}
	})
}

func TestSwarm_withoutALeaderACreateWarns(t *testing.T) {
	inSwarm(t, func(s swarmTest) {
		c := s.manager(nil)
		s.SetLeaderless(true)
		answer, err := c.Creator.Create(s.Context(), create.Options{Query: url.Values{}, Body: []byte(dbRequest)})
		if err != nil || !strings.Contains(string(answer), "will not move") || len(c.Rescheduler.Unrecorded()) != 1 {
			s.Errorf("got %s, %v, and the warnings %q", answer, err, c.Rescheduler.Unrecorded())
		}
	})
}

func TestSwarm_aReplacementThatWasNotRecordedIsCreatedAgain(t *testing.T) {
	inSwarm(t, func(s swarmTest) {
		c := s.manager(nil)
		s.runDB(c)
		s.SetLeaderless(true)
		s.n2.Down()
		settle()
		if clustertest.Runs(s.n3, "db") {
			s.Error("it runs without a record")
		}
		s.SetLeaderless(false)
		settle()
		if !clustertest.Runs(s.n3, "db") || len(s.n3.Containers()) != 1 || c.Rescheduler.Unrecorded() != nil {
			s.Errorf("n3 has %d containers, but not the expected one", len(s.n3.Containers()))
		}
	})
}
