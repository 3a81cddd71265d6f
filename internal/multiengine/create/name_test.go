package create_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestCreate_namesAreUnique(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	engines[0].AddContainer(enginetest.Container{ID: clustertest.ID("1"), Name: "taken"})
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	for _, name := range []string{"taken", "/taken"} {
		_, err := clustertest.Create(t.Context(), c, name, `{"Image":"busybox"}`)
		if !errdefs.IsConflict(err) || !strings.HasPrefix(clustertest.ErrText(err), `Conflict. The container name "/taken" is already in use by container "`+clustertest.ID("1")+`" on node n1. You have to remove (or rename) that container`) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if n := len(engines[1].Requests("POST /containers/create")); n != 0 {
		t.Errorf("%d engines were asked", n)
	}

	// The name of a container that is being created is in use, too.
	arrived, goOn := make(chan struct{}, 1), make(chan int)
	for _, e := range engines {
		e.Handle("POST", "/containers/create", func(w http.ResponseWriter, r *http.Request) {
			arrived <- struct{}{}
			w.WriteHeader(<-goOn)
			fmt.Fprint(w, `{"message":"broken"}`)
		})
	}
	first := make(chan error, 1)
	go func() {
		_, err := clustertest.Create(t.Context(), c, "coming", `{"Image":"busybox"}`)
		first <- err
	}()
	<-arrived
	if _, err := clustertest.Create(t.Context(), c, "coming", `{"Image":"busybox"}`); !errdefs.IsConflict(err) || !strings.Contains(clustertest.ErrText(err), "that is being created") {
		t.Errorf("the name of a container that is being created: %v", err)
	}
	if err := c.Rename(t.Context(), "taken", "coming"); !errdefs.IsConflict(err) {
		t.Errorf("rename to the name of a container that is being created: %v", err)
	}
	goOn <- http.StatusInternalServerError
	if err := <-first; clustertest.ErrText(err) != "broken" {
		t.Errorf("the first: %v", err)
	}
	// After that create has failed, the name is free again.
	for _, e := range engines {
		e.Handle("POST", "/containers/create", nil)
	}
	if _, err := clustertest.Create(t.Context(), c, "coming", `{"Image":"busybox"}`); err != nil {
		t.Errorf("after the first failed: %v", err)
	}
	if err := c.Rename(t.Context(), "coming", "taken"); !errdefs.IsConflict(err) {
		t.Errorf("rename to a name that is taken: %v", err)
	}
	if err := c.Rename(t.Context(), "coming", "coming"); err != nil {
		t.Errorf("rename to its own name: %v", err)
	}
	if err := c.Rename(t.Context(), "coming", "/gone"); err != nil || clustertest.NodeOf(t, c, "gone") == "" {
		t.Errorf("rename: %v", err)
	}
	if _, err := c.Container("coming"); !errdefs.IsNotFound(err) {
		t.Errorf("its former name: %v", err)
	}
}

func TestCreate_concurrentCreatesCannotShareAName(t *testing.T) {
	engines := enginetest.StartMany(t, 3)
	clustertest.AddBusybox(engines...)
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	var given, refused atomic.Int32
	clustertest.Concurrently(16, func(int) {
		switch _, err := clustertest.Create(t.Context(), c, "web", `{"Image":"busybox"}`); {
		case err == nil:
			given.Add(1)
		case errdefs.IsConflict(err):
			refused.Add(1)
		default:
			t.Error(err)
		}
	})
	if given.Load() != 1 || refused.Load() != 15 {
		t.Errorf("given %d times, refused %d times", given.Load(), refused.Load())
	}
}

// Names that engines generate must be unique in the cluster, too.
func TestCreate_generatedNamesAreUnique(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	clustertest.AddBusybox(engines...)
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	for _, e := range engines {
		e.Handle("POST", "/containers/create", func(w http.ResponseWriter, r *http.Request) {
			id := e.AddContainer(enginetest.Container{Name: "happy_name"})
			w.WriteHeader(http.StatusCreated)
			fmt.Fprintf(w, `{"Id":%q}`, id)
		})
	}
	names := map[string]bool{}
	for range 2 {
		ctx, hangUp := context.WithCancel(t.Context())
		hangUp() // it makes no difference
		id, err := clustertest.Create(ctx, c, "", `{"Image":"busybox"}`)
		if err != nil {
			t.Fatal(err)
		}
		found, err := c.Container(id)
		if err != nil {
			t.Fatal(err)
		}
		names[found.Name()] = true
		if want := "happy_name_" + id[:6]; found.Name() != "happy_name" && found.Name() != want {
			t.Errorf("name %s", found.Name())
		}
	}
	if len(names) != 2 {
		t.Errorf("names %v", names)
	}
}
