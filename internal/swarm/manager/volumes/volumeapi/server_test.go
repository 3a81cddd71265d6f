package volumeapi_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/manager/volumes/loops/precheck"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/manager/volumes/volumeapi"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// engines has fixed inventories. Each volume takes 7 bytes, and the node "slow" never finishes measuring.
type engines struct {
	localvolume.Engines
	known map[string]localvolume.Inventory
}

func (e engines) Inventories() map[string]localvolume.Inventory { return e.known }

func (e engines) Inspect(_ context.Context, node, volume string) (localvolume.Facts, error) {
	if !e.known[node].Answers {
		return localvolume.Facts{}, errors.New("the engine does not answer")
	}
	found, exists := e.known[node].Volumes[volume]
	return localvolume.Facts{Exists: exists, KeepsData: found.KeepsData}, nil
}

func (e engines) Usage(ctx context.Context, node, _ string, _ int64) (localvolume.Usage, error) {
	if node == "slow" {
		<-ctx.Done()
	}
	return localvolume.Usage{Exists: true, Bytes: 7}, ctx.Err()
}

func inventory(names ...string) localvolume.Inventory {
	all := map[string]localvolume.EngineVolume{"nfs": {}}
	for _, name := range names {
		all[name] = localvolume.EngineVolume{KeepsData: true}
	}
	return localvolume.Inventory{Answers: true, Volumes: all}
}

// newStore returns a swarm with records. The node with the ID x has the hostname host-x.
func newStore(t *testing.T, volumes ...*localvolume.Record) *store.Store {
	t.Helper()
	s := storetest.New(t)
	for _, id := range []string{"a", "b", "c", "slow"} {
		addNode(t, s, id, "host-"+id, swarmv1.NodeStatus_READY)
	}
	addNode(t, s, "down", "host-down", swarmv1.NodeStatus_DOWN)
	for _, r := range volumes {
		if err := s.Update(t.Context(), func(tx *store.Tx) error { return records.Put(tx, r) }); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

func addNode(t *testing.T, s *store.Store, id, hostname string, state swarmv1.NodeStatus_State) {
	t.Helper()
	n := &swarmv1.Node{
		Id: id, Spec: &swarmv1.NodeSpec{}, Status: &swarmv1.NodeStatus{State: state},
		Description: &swarmv1.NodeDescription{Hostname: hostname},
	}
	n.Description.Engine = &swarmv1.EngineDescription{Plugins: extension.Capabilities{MovesVolumes: true}.Plugins()}
	if err := s.Update(t.Context(), func(tx *store.Tx) error { return tx.Create(n) }); err != nil {
		t.Fatal(err)
	}
}

func placed(name, nodeID string) *localvolume.Record {
	return &localvolume.Record{Name: name, State: localvolume.Placed, Node: localvolume.Node{ID: nodeID}, Created: true}
}

func TestMove_canBeRepeatedAndCanceled(t *testing.T) {
	s := newStore(t, placed("db", "a"))
	server := volumeapi.New(precheck.Checker{Store: s}, nil)
	move := func(node string, replace bool) (*skepv1.MoveVolumeResponse, error) {
		return server.Move(t.Context(), &skepv1.MoveVolumeRequest{Volume: "db", Node: node, Replace: replace})
	}
	if resp, err := move("host-a", false); err != nil || resp.GetMoveId() != "" {
		t.Fatalf("to its own node: %v, %v", resp, err)
	}
	first, err := move("host-b", false)
	if err != nil || records.Get(s.View(), "db").Move.ID != first.GetMoveId() {
		t.Fatalf("got %v, %v", first, err)
	}
	again, err := move("b", false)
	if err != nil || again.GetMoveId() != first.GetMoveId() || !slices.Equal(again.GetVolumes(), []string{"db"}) {
		t.Errorf("repeated: %v, %v", again, err)
	}
	for node, replace := range map[string]bool{"a": false, "b": true, "c": false} {
		if _, err := move(node, replace); status.Code(err) != codes.Aborted {
			t.Errorf("another move, to %s: %v", node, err)
		}
	}
	for _, want := range []codes.Code{codes.OK, codes.Aborted} {
		if _, err := server.CancelMove(t.Context(), &skepv1.CancelMoveRequest{Volume: "db"}); status.Code(err) != want {
			t.Errorf("cancel: %v, want %s", err, want)
		}
	}
}

// others has fixed reservations.
type others map[string]*nodeset.Allocation

func (o others) Held() (map[string]*nodeset.Allocation, <-chan struct{}) { return o, nil }

func TestMove_countsTheReservationsOfContainers(t *testing.T) {
	s := newStore(t, placed("db", "a"))
	mounts := []*swarmv1.Mount{{Type: swarmv1.Mount_VOLUME, Source: "db", Target: "/db"}}
	db := &swarmv1.Service{Id: "db", Spec: &swarmv1.ServiceSpec{
		Annotations: &swarmv1.Annotations{Name: "db"},
		Mode:        &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: 1}},
		Task: &swarmv1.TaskSpec{
			Runtime:   &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{Image: "db", Mounts: mounts}},
			Resources: &swarmv1.ResourceRequirements{Reservations: &swarmv1.Resources{MemoryBytes: 2 << 30}},
		},
	}}
	err := s.Update(t.Context(), func(tx *store.Tx) error {
		errs := []error{tx.Create(db), tx.Create(tasks.New(nil, db, 1, "a", time.Time{}))}
		for _, id := range []string{"b", "c"} {
			n := store.Copy(tx.Nodes.Get(id))
			n.Description = proto.CloneOf(n.GetDescription())
			n.Description.Resources = &swarmv1.Resources{MemoryBytes: 4 << 30}
			errs = append(errs, tx.Update(n))
		}
		return errors.Join(errs...)
	})
	if err != nil {
		t.Fatal(err)
	}
	server := volumeapi.New(precheck.Checker{Store: s}, others{"b": {Memory: 3 << 30}, "c": {Memory: 2 << 30}})
	_, err = server.Move(t.Context(), &skepv1.MoveVolumeRequest{Volume: "db", Node: "b"})
	if want := "node host-b cannot run service db (insufficient"; !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("to a full node: got %v, want %q", err, want)
	}
	if _, err := server.Move(t.Context(), &skepv1.MoveVolumeRequest{Volume: "db", Node: "c"}); err != nil {
		t.Errorf("to a node with just enough room: %v", err)
	}
}

func TestUse_checksTheNode(t *testing.T) {
	known := map[string]localvolume.Inventory{"b": inventory("db"), "c": inventory()}
	for _, c := range []struct {
		volume, node string
		code         codes.Code
		current      string
		verified     bool
	}{
		{"db", "host-b", codes.OK, "b", true},
		{"db", "host-down", codes.OK, "down", false},
		{"db", "rebuilt", codes.OK, "new", false},
		{"db", "b", codes.OK, "b", true}, // also the hostname of another node
		{"db", "host-c", codes.NotFound, "a", false},
		{"db", "nowhere", codes.NotFound, "a", false},
		{"db", "twin", codes.InvalidArgument, "a", false},
		{"db", "", codes.InvalidArgument, "a", false},
		{"nfs", "b", codes.Aborted, "a", false},
		{"^d b", "down", codes.InvalidArgument, "a", false},
	} {
		s := newStore(t, placed("db", "a"))
		addNode(t, s, "old", "rebuilt", swarmv1.NodeStatus_DOWN)
		for id, hostname := range map[string]string{"new": "rebuilt", "t1": "twin", "t2": "twin", "impostor": "b"} {
			addNode(t, s, id, hostname, swarmv1.NodeStatus_READY)
		}
		req := &skepv1.UseVolumeRequest{Volume: c.volume, Node: c.node}
		resp, err := volumeapi.New(precheck.Checker{Store: s, Engines: engines{known: known}}, nil).Use(t.Context(), req)
		current := records.Get(s.View(), "db").Node.ID
		if status.Code(err) != c.code || current != c.current || resp.GetVerified() != c.verified {
			t.Errorf("%+v: got %v, %v, on %s", c, resp, err, current)
		}
	}
}

func TestRemoved_endsRecordsWithCopiesOnRemovedNodesOnly(t *testing.T) {
	for _, state := range []localvolume.State{localvolume.GivenUp, localvolume.Ambiguous} {
		for node, want := range map[string]bool{"removed": true, "down": false} {
			copies := []localvolume.Copy{{Node: localvolume.Node{ID: node}}}
			s := newStore(t, &localvolume.Record{Name: "db", State: state, Copies: copies})
			req := &skepv1.VolumeRemovedRequest{Volume: "db", Everywhere: true}
			resp, err := volumeapi.New(precheck.Checker{Store: s}, nil).Removed(t.Context(), req)
			if ended := records.Get(s.View(), "db") == nil; err != nil || ended != want || resp.GetEnded() != want {
				t.Errorf("%s with a copy on the node %q: got %v, %v", state, node, resp, err)
			}
		}
	}
}

// summary returns a line for each listed volume, and for each of its copies.
func summary(t *testing.T, server *volumeapi.Server, req *skepv1.ListVolumesRequest) string {
	t.Helper()
	resp, err := server.List(t.Context(), req)
	if err != nil {
		return status.Code(err).String()
	}
	var out strings.Builder
	for _, encoded := range resp.GetVolumes() {
		var v volumestatus.Volume
		if err := json.Unmarshal(encoded, &v); err != nil {
			t.Fatal(err)
		}
		fmt.Fprintln(&out, v.Name, v.State)
		for kind, copies := range [][]*volumestatus.Copy{{v.Current}, v.Copies, v.Unrecorded} {
			for _, c := range slices.DeleteFunc(copies, func(c *volumestatus.Copy) bool { return c == nil }) {
				text, _ := json.Marshal(c) // it was just decoded
				fmt.Fprintln(&out, []string{"current", "copy", "unrecorded"}[kind], strings.ReplaceAll(string(text), `"`, ""))
			}
		}
	}
	return out.String()
}

func TestList_joinsRecordsAndInventories(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := placed("db", "a")
		db.AddCopy(localvolume.Copy{Node: localvolume.Node{ID: "down"}, Origin: localvolume.Moved})
		db.AddCopy(localvolume.Copy{Node: localvolume.Node{ID: "x", Hostname: "gone"}, Origin: localvolume.Abandoned})
		for _, service := range []string{"one", "two"} {
			db.AddCopy(localvolume.Copy{Node: localvolume.Node{ID: "b"}, Origin: localvolume.Separate, Service: service})
		}
		s := newStore(t, db, &localvolume.Record{Name: "nfs", State: localvolume.Shared})
		addNode(t, s, "twin", "host-a", swarmv1.NodeStatus_READY)
		addNode(t, s, "also-down", "host-down", swarmv1.NodeStatus_DOWN)
		known := map[string]localvolume.Inventory{
			"a": inventory("db", strings.Repeat("f", 64)), "down": inventory("db"), "slow": inventory("db", "logs"),
		}
		known["a"].Volumes["logs"] = localvolume.EngineVolume{KeepsData: true, Writers: []string{"shipper"}}
		server, start := volumeapi.New(precheck.Checker{Store: s, Engines: engines{known: known}}, nil), time.Now()

		want := `db placed
current {Node:{ID:a,Hostname:host-a},Size:7}
copy {Node:{ID:down,Hostname:host-down,Down:true},Origin:moved}
copy {Node:{ID:x,Hostname:gone,Removed:true},Origin:given-up}
copy {Node:{ID:b,Hostname:host-b},Origin:separate}
unrecorded {Node:{ID:slow,Hostname:host-slow}}
logs untracked
unrecorded {Node:{ID:a,Hostname:host-a},Size:7,Containers:[shipper]}
unrecorded {Node:{ID:slow,Hostname:host-slow}}
`
		got := summary(t, server, &skepv1.ListVolumesRequest{Sizes: true})
		if got != want || time.Since(start) != 10*time.Second {
			t.Errorf("after %v got\n%swant\n%s", time.Since(start), got, want)
		}
		_, rest, _ := strings.Cut(want, "logs")
		want = "logs" + strings.ReplaceAll(rest, "Size:7,", "")
		for name, want := range map[string]string{"logs": want, "nfs": "nfs shared\n", "other": "NotFound"} {
			if got := summary(t, server, &skepv1.ListVolumesRequest{Volume: name}); got != want {
				t.Errorf("%s: got\n%swant\n%s", name, got, want)
			}
		}
	})
}

func TestList_marksANodeThatHasJoinedAgain(t *testing.T) {
	s := newStore(t, placed("db", "down"))
	addNode(t, s, "new", "host-down", swarmv1.NodeStatus_READY)
	want := "db placed\ncurrent {Node:{ID:down,Hostname:host-down,Down:true,Rejoined:true}}\n"
	if got := summary(t, volumeapi.New(precheck.Checker{Store: s}, nil), &skepv1.ListVolumesRequest{}); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

func TestUse_changesAllRecordsOrNone(t *testing.T) {
	moving := placed("moving", "a")
	moving.Move = &localvolume.Move{ID: "m"}
	s := newStore(t, placed("db", "a"), placed("wal", "a"), moving)
	for _, c := range []struct{ with, home string }{{"moving", "a"}, {"wal", "b"}} {
		_, err := volumeapi.New(precheck.Checker{Store: s}, nil).Use(t.Context(), &skepv1.UseVolumeRequest{Volume: "db", Node: "b", With: []string{c.with}})
		for _, name := range []string{"db", c.with} {
			if got := records.Get(s.View(), name).Node.ID; got != c.home {
				t.Errorf("with %s: %s is on %s: %v", c.with, name, got, err)
			}
		}
	}
}
