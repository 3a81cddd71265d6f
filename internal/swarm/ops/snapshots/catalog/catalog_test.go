//go:build linux

package catalog_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/lib/restic"
	"github.com/skep/skep/internal/swarm/model/snapshot"
	"github.com/skep/skep/internal/swarm/ops/snapshots/catalog"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func save(t *testing.T, c *catalog.Catalog, stack, id string) {
	t.Helper()
	m := &catalog.Manifest{Summary: snapshot.Summary{ID: id, Stack: stack, Time: time.Now()}}
	m.Objects.StoreSnapshot = new(swarmv1.StoreSnapshot)
	m.Homes = []*catalog.Home{{File: catalog.DataFile(m, 0)}}
	must(t, c.PutPart(t.Context(), m.Homes[0].File, func(_ context.Context, to io.Writer) error {
		_, err := io.WriteString(to, id)
		return err
	}))
	must(t, c.PutManifest(t.Context(), m))
}

// newCatalog returns the catalog of the swarm "own" in a new repository.
func newCatalog(t *testing.T) *catalog.Catalog {
	t.Helper()
	if testing.Short() {
		t.Skip("each run of restic takes half a second")
	}
	labtest.Program(t, "restic")
	client := &restic.Client{Repository: restic.Repository{Address: t.TempDir(), Password: "p"}, RunDir: t.TempDir(), CacheDir: t.TempDir()}
	_, err := client.Init(t.Context())
	must(t, err)
	return &catalog.Catalog{Client: client, Swarm: "own"}
}

func TestCatalog_expiresOnlyItsOwnSnapshots_andListsOnlyWholeOnes(t *testing.T) {
	const stack = "a, b/&c"
	ctx := t.Context()
	c := newCatalog(t)
	save(t, &catalog.Catalog{Client: c.Client, Swarm: "former"}, stack, "1")
	save(t, c, stack, "2")
	save(t, c, stack, "3")
	broken := errors.New("the node has lost its power")
	err := c.PutPart(ctx, "cut.tar", func(_ context.Context, to io.Writer) error {
		_, err := to.Write(make([]byte, 4<<20)) // more than a pipe holds, so restic has its lock
		return errors.Join(err, broken)
	})
	if !errors.Is(err, broken) {
		t.Fatal(err)
	}

	plan, err := c.PlanPrune(ctx, catalog.Retention{Keep: "last=1", Swarm: "own"}, time.Now().Add(48*time.Hour))
	must(t, err)
	must(t, c.Prune(ctx, plan))
	must(t, c.Load(ctx))
	stored, err := c.Snapshots(ctx)
	must(t, err)
	if len(stored) != 4 || c.ByID("1") == nil || c.ByID("2") != nil {
		t.Fatalf("the repository has %v", stored)
	}
	m, err := c.Manifest(ctx, c.Newest("own", stack))
	must(t, err)
	var data bytes.Buffer
	if must(t, c.ReadPart(ctx, m.Homes[0].File, &data)); data.String() != "3" {
		t.Errorf("the newest snapshot has %q", &data)
	}

	part := slices.IndexFunc(stored, func(s restic.Snapshot) bool { return s.Paths[0] == "/"+m.Homes[0].File })
	must(t, os.Remove(filepath.Join(c.Address, "snapshots", stored[part].ID)))
	if must(t, c.Load(ctx)); c.ByID("3") != nil {
		t.Error("a snapshot is listed without its data")
	}
}

func TestPrune_keepsWhatAnUnfinishedUploadHasSent(t *testing.T) {
	ctx := t.Context()
	c := newCatalog(t)
	// After a crash, an upload has left data that no snapshot of restic refers to.
	must(t, c.PutPart(ctx, "first.tar", func(_ context.Context, to io.Writer) error {
		_, err := io.CopyN(to, rand.Reader, 1<<20)
		return err
	}))
	must(t, os.RemoveAll(filepath.Join(c.Address, "snapshots")))
	pack, _ := largestPack(t, c.Address)
	must(t, c.MarkUnfinished(ctx, "shop"))

	for _, isGone := range []bool{false, true} {
		plan, err := c.PlanPrune(ctx, catalog.Retention{Keep: "last=1", IsGone: func(string) bool { return isGone }}, time.Now())
		must(t, err)
		must(t, c.Prune(ctx, plan))
		if _, err := os.Stat(pack); errors.Is(err, os.ErrNotExist) != isGone {
			t.Errorf("if the stack is gone is %t, its data has %v", isGone, err)
		}
	}
}
