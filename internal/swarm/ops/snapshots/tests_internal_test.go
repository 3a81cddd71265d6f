package snapshots

import (
	"context"
	"strings"
	"testing"

	"github.com/skep/skep/internal/swarm/agent/volumecopy"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/snapshot"
	"github.com/skep/skep/internal/swarm/ops/snapshots/catalog"
	"github.com/skep/skep/internal/swarm/ops/snapshots/contents"
)

// nodesWithDisks are nodes that can all remove a test.
type nodesWithDisks struct{ Engines }

func (nodesWithDisks) OnNode(context.Context, string, func(context.Context, volumecopy.Node) error) error {
	return nil
}

func (nodesWithDisks) Volumes() localvolume.Engines { return disks{} }

// disks have 100 bytes free.
type disks struct{ localvolume.Engines }

func (disks) Usage(context.Context, string, string, int64) (localvolume.Usage, error) {
	return localvolume.Usage{Free: 100}, nil
}

func TestCheckRoom_keepsRoomForAnotherCopyOfProduction(t *testing.T) {
	state := storetest.New(t)
	home := localvolume.Node{ID: "n1", Hostname: "n1"}
	r := &localvolume.Record{Name: "shop_data", Stack: "shop"}
	r.Place(home, true)
	if err := state.Update(t.Context(), func(tx *store.Tx) error { return records.Put(tx, r) }); err != nil {
		t.Fatal(err)
	}
	j := &job{
		Controller: New(Config{Engines: nodesWithDisks{}}),
		catalog:    &catalog.Catalog{Entries: []*catalog.Entry{{Summary: snapshot.Summary{Stack: "shop", Size: 60}}}},
	}
	check := func(node localvolume.Node) error {
		load := &contents.Load{Home: &catalog.Home{Size: 60}, Load: localvolume.Load{Node: node, Names: []string{"skep-test-0a1b2c_data"}}}
		return j.checkRoom(t.Context(), state.View(), &contents.Plan{Stacks: []string{"skep-test-0a1b2c"}, Loads: []*contents.Load{load}})
	}
	if err := check(home); err == nil || !strings.Contains(err.Error(), "its stacks keep 60B") {
		t.Errorf("on the home of production: got %v", err)
	}
	if err := check(localvolume.Node{ID: "n2"}); err != nil {
		t.Errorf("on an empty node: got %v", err)
	}
}
