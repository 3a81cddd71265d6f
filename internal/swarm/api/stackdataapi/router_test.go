package stackdataapi_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/access/scope"
	"github.com/skep/skep/internal/swarm/api/stackdataapi"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// swarm has the nodes n1 and n2, and what the removed stack shop has left on them.
type swarm struct {
	t       *testing.T
	store   *store.Store
	volumes []scope.Volume
	removed []string
}

func (s *swarm) EngineVolumes(context.Context) []scope.Volume { return s.volumes }

func (s *swarm) RemoveVolume(_ context.Context, ref string) error {
	s.removed = append(s.removed, ref)
	return nil
}

func (s *swarm) update(change func(*store.Tx) error) {
	if err := s.store.Update(s.t.Context(), change); err != nil {
		s.t.Fatal(err)
	}
}

const olderCopy = "shop_db.older-20270104-031500"

func newSwarm(t *testing.T) *swarm {
	s := &swarm{t: t, store: storetest.New(t)}
	own := map[string]string{swarmv1.LabelStack: "shop"}
	for _, id := range []string{"n1", "n2"} {
		s.update(func(tx *store.Tx) error {
			return tx.Create(&swarmv1.Node{Id: id, Status: &swarmv1.NodeStatus{State: swarmv1.NodeStatus_READY}})
		})
	}
	for _, v := range []scope.Volume{
		{Name: "shop_db", Labels: own}, {Name: "shop_external"}, {Name: "shop_uploads-0123abcd", Labels: own}, {Name: "/srv/shop"},
		{Name: "shop_disk", Labels: own, Options: map[string]string{"device": "/mnt"}}, {Name: "shop_shared", Labels: own}, {Name: "named", Labels: own},
	} {
		v.NodeID = "n1"
		v.Driver = "local"
		s.volumes = append(s.volumes, v)
		r := &localvolume.Record{Name: v.Name, State: localvolume.Placed, Node: localvolume.Node{ID: "n1"}, Stack: "shop", Created: true, Token: "t"}
		s.update(func(tx *store.Tx) error { return records.Put(tx, r) })
	}
	s.volumes = append(s.volumes, scope.Volume{Name: olderCopy, NodeID: "n2"},
		scope.Volume{Name: "shop_x_db", NodeID: "n2", Labels: map[string]string{swarmv1.LabelStack: "shop_x"}})
	container := &swarmv1.ContainerSpec{Mounts: []*swarmv1.Mount{{Type: swarmv1.Mount_VOLUME, Source: "shop_shared", Readonly: true}}}
	s.update(func(tx *store.Tx) error {
		return tx.Create(&swarmv1.Service{Id: "reader", Spec: &swarmv1.ServiceSpec{
			Annotations: &swarmv1.Annotations{Name: "reader"}, Task: &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: container}},
		}})
	})
	return s
}

// request calls the route as a user, which is nil for an admin.
func (s *swarm) request(user *access.User, method, query string) (data volumestatus.StackData, err error) {
	router := stackdataapi.Router{Engines: s, CurrentView: func(context.Context) (*store.View, error) { return s.store.View(), nil }}
	w := httptest.NewRecorder()
	r := httptest.NewRequestWithContext(access.WithUser(s.t.Context(), user), method, "/?"+query, nil)
	for _, route := range router.Routes() {
		if route.Method == method {
			err = route.Handler(w, r, map[string]string{"name": "shop"})
		}
	}
	if err != nil || method != http.MethodGet {
		return data, err
	}
	return data, json.Unmarshal(w.Body.Bytes(), &data)
}

func deployerOf(stack string) *access.User {
	return &access.User{Role: access.Deployer, Stacks: []string{stack}}
}

func TestList_keepsWhatIsNotOnlyTheStacks(t *testing.T) {
	data, err := newSwarm(t).request(deployerOf("shop"), http.MethodGet, "")
	var got []string
	for _, item := range data.Items {
		got = append(got, fmt.Sprintf("%s %s: %s", item.Kind, item.Place, item.Stays))
	}
	want := []string{
		"directory /srv/shop: skep deletes no directory",
		"volume named: only an admin may delete it",
		"volume shop_db: ",
		"older copy " + olderCopy + ": ",
		"volume shop_disk: its files are in a directory or on a file server",
		"volume shop_external: it is external",
		"volume shop_shared: the service reader uses it",
		"volume shop_uploads-0123abcd: it has a directory of the project",
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v and\n%s", err, strings.Join(got, "\n"))
	}
}

func TestList_keepsAStandbyThatAnotherStackAsksFor(t *testing.T) {
	standby := &localvolume.Standby{ID: "a", Node: localvolume.Node{ID: "n2"}, Tokens: map[string]string{"shop_shared": "t"}}
	labels := map[string]string{string(skeplabel.Standby): "1s"}
	for name, c := range map[string]struct {
		labels map[string]string
		writes bool
		want   string
	}{
		"a writer with the label":    {labels: labels, writes: true, want: "the service other asks for it"},
		"a writer without the label": {writes: true},
		"a reader with the label":    {labels: labels},
	} {
		s := newSwarm(t)
		s.update(func(tx *store.Tx) error { return records.PutStandby(tx, standby) })
		r := *records.Get(s.store.View(), "shop_shared")
		r.Owner = "shop_db"
		s.update(func(tx *store.Tx) error { return records.Put(tx, &r) })
		container := &swarmv1.ContainerSpec{Mounts: []*swarmv1.Mount{{Type: swarmv1.Mount_VOLUME, Source: r.Name, Readonly: !c.writes}}}
		s.update(func(tx *store.Tx) error {
			return tx.Create(&swarmv1.Service{Id: "other", Spec: &swarmv1.ServiceSpec{
				Annotations: &swarmv1.Annotations{Name: "other", Labels: c.labels},
				Task:        &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: container}},
			}})
		})
		data, err := s.request(nil, http.MethodGet, "")
		i := slices.IndexFunc(data.Items, func(item volumestatus.DataItem) bool { return item.Kind == volumestatus.StandbyItem })
		if err != nil || i < 0 || data.Items[i].Stays != c.want {
			t.Errorf("%s: got %v and %+v, want a standby with the reason %q", name, err, data.Items, c.want)
		}
	}
}

func TestDelete_takesOnlyTheNamedVolumesOfTheStack(t *testing.T) {
	s := newSwarm(t)
	_, err := s.request(deployerOf("shop"), http.MethodDelete, "volume=shop_db&volume=shop_x_db")
	if want := []string{"n2/" + olderCopy, "shop_db"}; err != nil || !slices.Equal(s.removed, want) {
		t.Errorf("got %v and %q, want %q", err, s.removed, want)
	}
}

func TestDelete_deletesNothingIfOneVolumeCannotGo(t *testing.T) {
	standby := &localvolume.Standby{ID: "a", Node: localvolume.Node{ID: "n2"}, Tokens: map[string]string{"shop_db": "t"}}
	for name, c := range map[string]struct {
		user   *access.User
		also   string
		change func(*store.Tx) error
		want   error
	}{
		"the deployer of another stack": {user: deployerOf("blog"), want: errdefs.ErrPermissionDenied},
		"a name outside of the grant":   {user: deployerOf("shop"), also: "named", want: errdefs.ErrFailedPrecondition},
		"a directory of the project":    {also: "shop_uploads-0123abcd", want: errdefs.ErrFailedPrecondition},
		"a standby":                     {change: func(tx *store.Tx) error { return records.PutStandby(tx, standby) }, want: errdefs.ErrConflict},
		"a node that is down": {want: errdefs.ErrFailedPrecondition, change: func(tx *store.Tx) error {
			n := store.Copy(tx.Nodes.Get("n2"))
			n.Status = &swarmv1.NodeStatus{State: swarmv1.NodeStatus_DOWN}
			return tx.Update(n)
		}},
	} {
		s := newSwarm(t)
		if c.change != nil {
			s.update(c.change)
		}
		if _, err := s.request(c.user, http.MethodDelete, "volume=shop_db&volume="+c.also); !errors.Is(err, c.want) || len(s.removed) > 0 {
			t.Errorf("%s: got %v and the removals %q", name, err, s.removed)
		}
	}
}
