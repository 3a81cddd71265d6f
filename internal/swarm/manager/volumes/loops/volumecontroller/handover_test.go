package volumecontroller_test

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/manager/control"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/replacement"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/manager/volumes/volumeapi"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/ops/handover"
)

// leaderClient sends the requests of handover.Client to the leader of a swarm.
type leaderClient struct {
	skepv1.VolumesClient
	swarm *swarm
}

func (c leaderClient) CurrentView(context.Context) (*store.View, error) {
	return c.swarm.store.View(), nil
}

func (c leaderClient) Volumes(context.Context) (skepv1.VolumesClient, error) { return c, nil }

func (c leaderClient) HandOver(ctx context.Context, req *skepv1.HandOverRequest, _ ...grpc.CallOption) (*skepv1.HandOverResponse, error) {
	return volumeapi.New(c.swarm.checker(), nil).HandOver(ctx, req)
}

// saved is the content of each volume in an archive or a snapshot.
const saved = "saved"

// handOver stages the content saved for all loads, and returns the result of the operation.
func (s *swarm) handOver(h *localvolume.Handover) error {
	client := handover.Client{Node: leaderClient{swarm: s}, Engines: s.engines}
	_, err := client.Run(s.Context(), h, func() (failure error) {
		for _, l := range h.Loads {
			s.engines.change(l.Node.ID, func(d *disk) {
				if d.free == 0 {
					failure = errors.New("the disk is full")
				}
				for _, name := range l.Names {
					d.staged[name+h.ID] = saved
				}
			})
		}
		return failure
	})
	return err
}

func loadOn(node string, names ...string) localvolume.Load {
	return localvolume.Load{Names: names, Stack: "shop", Node: localvolume.Node{ID: node, Hostname: node}}
}

func importOf(loads ...localvolume.Load) *localvolume.Handover {
	return &localvolume.Handover{ID: randomid.New(), Kind: localvolume.ImportMove, Loads: loads}
}

// restoreOf returns the restore of the stack shop, with its present services and the image "saved".
func (s *swarm) restoreOf(loads ...localvolume.Load) *localvolume.Handover {
	h := importOf(loads...)
	h.Kind = localvolume.RestoreMove
	h.Stacks = []string{"shop"}
	h.Command = skeplabel.HeldByRestore + "0badcafe"
	for _, present := range records.ServicesOf(s.store.View(), "shop") {
		spec := proto.CloneOf(present.GetSpec())
		spec.GetTask().GetContainer().Image = saved
		h.Services = append(h.Services, localvolume.Spec{Service: &swarmv1.Service{Spec: spec}})
	}
	return h
}

// request is a command of a user that runs while the test lets time pass.
type request struct {
	done chan struct{}
	err  error
}

func begin(command func() error) *request {
	r := &request{done: make(chan struct{})}
	go func() {
		defer close(r.done)
		r.err = command()
	}()
	return r
}

// result lets time pass until a request has ended.
func (s *swarm) result(r *request) error {
	s.Helper()
	for range 300 {
		s.pass(time.Second)
		select {
		case <-r.done:
			return r.err
		default:
		}
	}
	s.Fatalf("the request does not end; the operations are %+v", records.Operations(s.store.View()))
	return nil
}

func (s *swarm) wantError(err error, part string) {
	s.Helper()
	if err == nil || !strings.Contains(err.Error(), part) {
		s.Fatalf("got %v, want an error with %q", err, part)
	}
}

// redeploy sends the spec of a service again without its label of the restore, as docker stack deploy does.
func (s *swarm) redeploy(name string) error {
	present := s.store.View().Services.Get(name)
	spec := proto.CloneOf(present.GetSpec())
	delete(spec.GetAnnotations().GetLabels(), skeplabel.HeldLabel)
	update := &swarmv1.UpdateServiceRequest{ServiceId: name, ServiceVersion: present.GetMeta().GetVersion(), Spec: spec}
	_, err := control.New(control.Config{Store: s.store}).UpdateService(s.Context(), update)
	return err
}

// interruptRestore begins a restore on two nodes, of which n2 fails after n1 has installed its data.
func (s *swarm) interruptRestore() {
	s.Helper()
	s.member("db", mounting("data"))
	s.fill("n2", "files", "rows")
	s.deploy("app", mounting("files"), labeled(swarmv1.LabelStack, "shop"))
	s.wantRunning("app", "n2")
	s.engines.change("n2", func(d *disk) { d.stalls = true })
	restore := begin(func() error { return s.handOver(s.restoreOf(loadOn("n1", "data"), loadOn("n2", "files"))) })
	s.pass(settleTime)
	s.setUp("n2", false)
	s.resign()
	s.lead()
	s.wantError(s.result(restore), "Nothing is lost")
	s.wantContent("n1", "data", saved)
	s.engines.change("n2", func(d *disk) { d.stalls = false })
}

func TestSnapshotRestore_holdsItsStackUntilAllDataIsInPlace(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.interruptRestore()
		s.wantError(s.redeploy("db"), "the restore of the stack shop cannot finish")
		s.wantRunning("db")

		s.setUp("n2", true)
		s.wantRunning("db", "n1")
		s.wantRunning("app", "n2")
		s.wantContent("n2", "files", saved)
		s.wantKept("data", "rows")
		s.wantKept("files", "rows")
		if err := s.redeploy("db"); err != nil {
			s.Error(err)
		}
	})
}

func TestSnapshotRestore_bringsBackAStackWithoutData(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.deploy("web", labeled(swarmv1.LabelStack, "shop"), constrained("node.id==n1"))
		s.wantRunning("web", "n1")
		if err := s.result(begin(func() error { return s.handOver(s.restoreOf()) })); err != nil {
			s.Fatal(err)
		}
		s.wantRunning("web", "n1")
		if image := s.wanted("web")[0].GetSpec().GetContainer().GetImage(); image != saved {
			s.Errorf("web runs the image %q, want %q", image, saved)
		}
	})
}

func TestSnapshotRestore_thatCannotFinishGivesWayToAnother(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.interruptRestore()
		again := begin(func() error { return s.handOver(s.restoreOf(loadOn("n1", "data"), loadOn("n3", "files"))) })
		if err := s.result(again); err != nil {
			s.Fatal(err)
		}
		s.wantRunning("db", "n1")
		s.wantRunning("app", "n3")
		s.wantContent("n3", "files", saved)
		s.wantKept("data", "rows")
	})
}

func TestSnapshotRestore_thatCannotFinishCanBeCanceled(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.interruptRestore()
		s.do(func(tx *store.Tx) error { return replacement.Cancel(tx, "data", time.Now()) })
		s.wantRunning("db", "n1")
		s.wantKept("data", "rows")
	})
}

func TestSnapshotRestore_refusesADirectoryOfWhichAnotherStackUsesAPart(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.member("db", mounting(directory))
		s.deploy("other", mounting(directory+"/part"), constrained("node.id==n1"))
		s.wantRunning("other", "n1")
		restore := begin(func() error { return s.handOver(s.restoreOf(loadOn("n1", directory))) })
		s.wantError(s.result(restore), "docker service scale other=0")
	})
}

// wantKept checks that the record of a volume names an older copy with some content.
func (s *swarm) wantKept(volume, content string) {
	s.Helper()
	r := s.record(volume)
	for _, c := range r.Copies {
		if s.content(c.Node.ID, cmp.Or(c.Place, volume)) == content {
			return
		}
	}
	s.Errorf("no older copy has %q; the record is %s", content, r.Encode())
}

func TestSnapshotRestore_onAnotherNodeOutdatesTheStandby(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.member("db", mounting("data"), withStandby())
		s.wantStandbys(settleTime, "n2 rows")
		s.engines.change("n3", func(d *disk) { d.tokens = nil })
		if err := s.result(begin(func() error { return s.handOver(s.restoreOf(loadOn("n3", "data"))) })); err != nil {
			s.Fatal(err)
		}
		s.setUp("n3", false)
		s.wantWaiting("db", "this undoes the last restore or import")
	})
}
