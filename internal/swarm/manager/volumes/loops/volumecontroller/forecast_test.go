package volumecontroller_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/scheduler"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/forecast"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func (s *swarm) forecasts() []*forecast.Stack {
	return scheduler.New(scheduler.Config{Volumes: s.settings, Images: s.engines}).Forecast(s.store.View(), time.Now())
}

func (s *swarm) forecast(name string) *forecast.Stack {
	s.Helper()
	for _, answer := range s.forecasts() {
		if answer.Name == name {
			return answer
		}
	}
	s.Fatalf("there is no answer for %s", name)
	return nil
}

// wantForecast checks the words of the answer for the stack shop without a node.
func (s *swarm) wantForecast(node, part string) {
	s.Helper()
	loss := s.forecast("shop").Without(node)
	loss.Hostname = node
	if got := loss.Text(); !strings.Contains(got, part) {
		s.Fatalf("the stack %s, want %q", got, part)
	}
}

// shop deploys the stack shop, with a database on n1 that would fail over to n2. Each node has room for two reservations.
func (s *swarm) shop(options ...option) {
	s.Helper()
	for _, node := range []string{"n1", "n2", "n3"} {
		s.setMemory(node, 2*memory)
	}
	s.member("db", append([]option{mounting("data"), withStandby(), failingOver}, options...)...)
	s.wantCopies("n2 [data]")
}

func withUnpublishedImage(name string) option {
	return func(spec *swarmv1.ServiceSpec) {
		c := spec.GetTask().GetContainer()
		c.Image = name
		c.PullOptions = &swarmv1.ContainerSpec_PullOptions{Resolved: &swarmv1.ResolvedImage{Name: name, Ids: []string{"sha256:" + name}}}
	}
}

func onEachNode(spec *swarmv1.ServiceSpec) {
	spec.Mode = &swarmv1.ServiceSpec_Global{Global: &swarmv1.GlobalService{}}
}

func TestForecast_saysWhetherAStackGoesOnReturnsOrStaysDown(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.shop()
		s.member("web", replicas(3))
		s.pass(settleTime)
		s.wantForecast("n1", "is back within 1m20s if n1 dies, without its last writes: usually up to 1m5s, at most 3m50s")
		s.wantForecast("n2", "goes on")
		s.member("proxy", constrained("node.id==n3"))
		s.pass(settleTime)
		s.wantForecast("n3", "stays down if n3 dies: no other node can run proxy")
		if !s.showsFailover() {
			s.Error("the data is not shown as protected")
		}
	})
}

func TestForecast_namesWhatKeepsAStackDown(t *testing.T) {
	for cause, prepare := range map[forecast.Cause]func(*swarm){
		forecast.NoNode:     func(s *swarm) { s.member("proxy", constrained("node.id==n1")) },
		forecast.NoStandby:  func(s *swarm) { s.setUp("n2", false) },
		forecast.NoFailover: func(s *swarm) { s.member("db", mounting("data"), withStandby()) },
		forecast.NoMajority: func(s *swarm) {
			s.setRole(swarmv1.NodeRole_MANAGER, "n1", "n2", "n3")
			s.setUp("n3", false)
		},
		forecast.NoRestart: func(s *swarm) {
			s.member("once", mounting("data:ro"), func(spec *swarmv1.ServiceSpec) {
				spec.Task.Restart = &swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_NONE}
			})
		},
	} {
		t.Run(string(cause), func(t *testing.T) {
			inSwarm(t, func(s *swarm) {
				s.shop()
				prepare(s)
				s.pass(settleTime)
				loss := s.forecast("shop").Without("n1")
				if loss.Outcome != forecast.StaysDown || loss.Obstacle.Cause != cause || loss.Obstacle.Remedy == "" || s.showsFailover() {
					s.Errorf("the stack %s (%+v)", loss.Text(), loss.Obstacle)
				}
			})
		})
	}
}

func TestForecast_advisesThreeManagersIfAFailoverAloneWouldNotDo(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.setRole(swarmv1.NodeRole_MANAGER, "n1", "n2", "n3")
		s.shop()
		s.member("db", mounting("data"), withStandby())
		s.pass(settleTime)
		advisesManagers := func() bool {
			return strings.Contains(s.forecast("shop").Without("n1").Obstacle.Remedy, "three managers")
		}
		if advisesManagers() {
			s.Error("a swarm with three managers gets the advice")
		}
		s.setRole(swarmv1.NodeRole_WORKER, "n3")
		if !advisesManagers() {
			s.Error("a swarm with two managers does not get the advice")
		}
	})
}

func TestImage_thatIsInNoRegistryGetsToASecondNode(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.shop()
		for _, node := range []string{"n2", "n3"} {
			s.engines.change(node, func(d *disk) { d.lacksImage = true })
		}
		s.engines.change("n1", func(d *disk) { d.images = []string{"built"} })
		s.member("web", withUnpublishedImage("built"), replicas(0))
		s.setAvailability("n3", swarmv1.NodeSpec_PAUSE)
		s.setAvailability("n2", swarmv1.NodeSpec_PAUSE)
		s.scale("web", 1)
		s.wantRunning("web", "n1")
		s.setAvailability("n3", swarmv1.NodeSpec_ACTIVE)
		s.setAvailability("n2", swarmv1.NodeSpec_ACTIVE)
		s.wantForecast("n1", "no other node has the image of web")
		for _, node := range []string{"n2", "n3"} {
			s.engines.change(node, func(d *disk) {
				d.lacksImage = false
				d.images = nil
			})
		}
		s.pass(2 * time.Minute)
		s.wantForecast("n1", "is back")
	})
}

func TestReplicas_leaveTheRoomThatAFailoverNeeds(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.shop(reservingMemory)
		s.deploy("batch", reservingMemory, replicas(5))
		s.pass(settleTime)
		var waiting []string
		for _, task := range s.wanted("batch") {
			if task.GetNodeId() == "" {
				waiting = append(waiting, task.GetStatus().GetErr())
			}
		}
		if len(waiting) != 1 || !strings.Contains(waiting[0], "kept for failovers") {
			s.Fatalf("the replicas wait with %q", waiting)
		}
		s.wantForecast("n1", "is back")
		s.setUp("n1", false)
		s.wantHome(time.Minute+10*time.Second, "n2")
		s.wantRunning("db", "n2")
	})
}

func TestReplicas_getTheKeptRoomWhenTheFailoverIsTurnedOff(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.shop(reservingMemory)
		s.deploy("batch", reservingMemory, replicas(5))
		s.pass(settleTime)
		s.member("db", mounting("data"), withStandby(), reservingMemory)
		if nodes := s.nodesOf("batch"); len(nodes) != 5 {
			s.Errorf("the replicas are on %v", nodes)
		}
	})
}

func TestGlobalService_doesNotBlockAFailover(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.shop()
		s.member("agent", onEachNode, mounting("state"), withStandby(), failingOver)
		s.pass(settleTime)
		s.wantForecast("n1", "is back")
		s.setUp("n1", false)
		s.wantHome(time.Minute+10*time.Second, "n2")
	})
}

func TestForecastAfter_knowsWhatADeployWouldTakeAway(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.shop()
		planned := store.Copy(s.store.View().Services.Get("db"))
		planned.Spec = proto.CloneOf(planned.GetSpec())
		constrained("node.id==n1")(planned.GetSpec())
		before := s.store.View()
		previews := scheduler.New(scheduler.Config{Volumes: s.settings})
		answers, err := previews.ForecastAfter(s.store, before, []*swarmv1.Service{planned}, nil, time.Now())
		if err != nil {
			s.Fatal(err)
		}
		if loss := answers[0].Without("n1"); loss.Outcome != forecast.StaysDown {
			s.Errorf("the stack %s", loss.Text())
		}
		if s.store.View() != before {
			s.Error("the store has changed")
		}
		s.wantForecast("n1", "is back")
	})
}

func TestForecast_countsNoReplicaThatLacksTheCurrentData(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.member("db", mounting("data"))
		s.wantRunning("db", "n1")
		s.scale("db", 2)
		s.pass(settleTime)
		s.wantRunning("db", "n1", "n2")
		s.wantForecast("n1", "stays down if n1 dies: data has no standby")
		s.wantForecast("n2", "it starts without data")
		s.wantForecast("n3", "goes on")
	})
}

func TestForecast_hasNotCheckedTheDataOfAServiceWithoutReplicas(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.shop()
		s.scale("db", 0)
		s.pass(settleTime)
		s.wantForecast("n1", "is not checked: service db has no task")
		if s.showsFailover() {
			s.Error("the data is shown as protected")
		}
	})
}

func TestForecast_ofAStoppedStackNeedsTheMajorityToo(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.setRole(swarmv1.NodeRole_MANAGER, "n1", "n2", "n3")
		s.shop()
		s.member("db", mounting("data"), withStandby(), failingOver, func(spec *swarmv1.ServiceSpec) {
			spec.Annotations.Labels[skeplabel.Stop] = "true"
		})
		s.pass(settleTime)
		s.wantRunning("db")
		s.wantForecast("n1", "is back")
		s.setUp("n3", false)
		s.wantForecast("n1", "no majority")
	})
}

func TestForecast_waitsForANewStandbyAfterTheDrainOfItsNode(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.shop()
		s.setAvailability("n2", swarmv1.NodeSpec_DRAIN)
		s.pass(2 * time.Second)
		if o := s.forecast("shop").Without("n1").Obstacle; o == nil || o.IsPending || o.Remedy != "wait for its new standby" {
			s.Fatalf("the obstacle is %+v", o)
		}
		s.pass(settleTime)
		s.wantForecast("n1", "is back")
	})
}

func TestForecastAfter_knowsThatAStandbyGivesWayAndThatASeedHasEnded(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.shop(reservingMemory)
		planned := func(name, stack string, options ...option) *swarmv1.Service {
			spec := &swarmv1.ServiceSpec{
				Annotations: &swarmv1.Annotations{Name: name, Labels: map[string]string{swarmv1.LabelStack: stack}},
				Task:        &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{Image: "db"}}},
			}
			for _, o := range options {
				o(spec)
			}
			return &swarmv1.Service{Id: name, Spec: spec}
		}
		hog := planned("hog", "wiki", replicas(1), constrained("node.id==n2"), func(spec *swarmv1.ServiceSpec) {
			spec.Task.Resources = &swarmv1.ResourceRequirements{Reservations: &swarmv1.Resources{MemoryBytes: 2 * memory}}
		})
		seed := planned("seed", "shop", replicas(1), mounting("data:ro"), func(spec *swarmv1.ServiceSpec) {
			spec.Task.Restart = &swarmv1.RestartPolicy{Condition: swarmv1.RestartPolicy_NONE}
		})
		for _, service := range []*swarmv1.Service{hog, seed} {
			answers, err := scheduler.New(scheduler.Config{}).ForecastAfter(s.store, s.store.View(), []*swarmv1.Service{service}, nil, time.Now())
			if err != nil {
				s.Fatal(err)
			}
			if loss := answers[0].Without("n1"); loss.Outcome != forecast.Returns {
				s.Errorf("with %s, the stack %s", service.GetId(), loss.Text())
			}
		}
	})
}
