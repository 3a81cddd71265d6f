package store_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
)

func service(id, name string) *swarmv1.Service {
	return &swarmv1.Service{Id: id, Spec: &swarmv1.ServiceSpec{Annotations: &swarmv1.Annotations{Name: name}}}
}

func update(t testing.TB, s *store.Store, f func(tx *store.Tx) error) {
	t.Helper()
	if err := s.Update(t.Context(), f); err != nil {
		t.Fatal(err)
	}
}

func create(t testing.TB, s *store.Store, objects ...store.Object) {
	t.Helper()
	update(t, s, func(tx *store.Tx) error {
		for _, o := range objects {
			if err := tx.Create(o); err != nil {
				return err
			}
		}
		return nil
	})
}

func TestUpdate_isVisibleOnlyInLaterViews(t *testing.T) {
	s := storetest.New(t)
	before := s.View()
	create(t, s, service("a", "Web"))
	after := s.View()
	if before.Services.Len() != 0 || before.Services.Get("a") != nil {
		t.Error("a previous view has changed")
	}
	if got := after.Services.ByName("wEB"); got.GetId() != "a" {
		t.Errorf("ByName = %v", got)
	}
	if after.Services.ByName("we") != nil || after.Services.Get("b") != nil {
		t.Error("got an object that doesn't exist")
	}
	web := store.Copy(after.Services.Get("a"))
	web.Spec = service("", "api").Spec
	update(t, s, func(tx *store.Tx) error { return tx.Update(web) })
	if s.View().Services.ByName("web") != nil || s.View().Services.ByName("api") == nil || after.Services.ByName("web") == nil {
		t.Error("ByName doesn't follow a change of the name")
	}
	update(t, s, func(tx *store.Tx) error { return tx.Delete(web) })
	if s.View().Services.Len() != 0 || s.View().Services.ByName("api") != nil {
		t.Error("the removed service is still in the store")
	}
}

func TestTx_rejectsInvalidChanges(t *testing.T) {
	s := storetest.New(t)
	create(t, s, service("a", "web"), service("b", "db"))
	stored := s.View().Services.Get("a")
	old := store.Copy(stored)
	update(t, s, func(tx *store.Tx) error { return tx.Update(store.Copy(stored)) })

	for _, c := range []struct {
		name string
		want error
		do   func(tx *store.Tx) error
	}{
		{"an ID twice", store.ErrExist, func(tx *store.Tx) error { return tx.Create(service("a", "new")) }},
		{"a name twice", store.ErrNameConflict, func(tx *store.Tx) error { return tx.Create(service("c", "WEB")) }},
		{"an old version", store.ErrSequenceConflict, func(tx *store.Tx) error { return tx.Update(old) }},
		{"an update of a missing object", store.ErrNotExist, func(tx *store.Tx) error { return tx.Update(service("c", "c")) }},
		{"a removal of a missing object", store.ErrNotExist, func(tx *store.Tx) error { return tx.Delete(service("c", "c")) }},
		{"the name of another", store.ErrNameConflict, func(tx *store.Tx) error {
			a := store.Copy(tx.Services.Get("a"))
			a.Spec = service("", "Db").Spec
			return tx.Update(a)
		}},
		{"too much", store.ErrTooLarge, func(tx *store.Tx) error {
			return tx.Create(&swarmv1.Config{Id: "c", Spec: &swarmv1.ConfigSpec{Data: make([]byte, store.MaxTransaction)}})
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			before := s.View()
			if err := s.Update(t.Context(), c.do); !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
			if s.View() != before {
				t.Error("a rejected change modified the store")
			}
		})
	}
}

func TestTx_callsOnDiscardBeforeTheNextTransaction(t *testing.T) {
	s := storetest.New(t)
	refused := errors.New("refused")
	for name, c := range map[string]struct {
		end  func(tx *store.Tx) error
		want bool
	}{
		"made":    {func(tx *store.Tx) error { return tx.Create(service("a", "a")) }, false},
		"refused": {func(*store.Tx) error { return refused }, true},
		"too large": {func(tx *store.Tx) error {
			_ = tx.Create(service("b", string(make([]byte, store.MaxTransaction)))) // Update has the error
			return nil
		}, true},
		"follower": {func(*store.Tx) error { s.Follow(); return nil }, true},
	} {
		t.Run(name, func(t *testing.T) {
			s = storetest.New(t)
			discarded := false
			err := s.Update(t.Context(), func(tx *store.Tx) error {
				tx.OnDiscard(func() { discarded = true })
				return c.end(tx)
			})
			if discarded != c.want || (err != nil) != c.want {
				t.Errorf("discarded: %v, %v", discarded, err)
			}
		})
	}
}

func TestWatch_returnsEveryCommitAfterItsView(t *testing.T) {
	s := storetest.New(t)
	create(t, s, service("a", "web"))
	view, all := s.Watch()
	_, nodes := s.Watch(store.KindNode)
	create(t, s, service("b", "db"), &swarmv1.Config{Id: "c"})
	create(t, s, &swarmv1.Node{Id: "n"})

	if view.Services.Len() != 1 {
		t.Fatalf("the view has %d services, want 1", view.Services.Len())
	}
	var got []string
	for range 2 {
		c, err := all.Next(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range c.Events {
			got = append(got, e.Object.GetId())
		}
	}
	if !slices.Equal(got, []string{"b", "c", "n"}) {
		t.Errorf("got events of %v, want b, c and n", got)
	}
	if c, err := nodes.Next(t.Context()); err != nil || c.Events[0].Object.GetId() != "n" {
		t.Errorf("watch for nodes got %v, %v", c, err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := all.Next(ended); !errors.Is(err, context.Canceled) {
		t.Errorf("Next = %v", err)
	}
}

func TestUpdate_passesWaitingBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const batchTime = 5 * time.Millisecond
		s, began := storetest.New(t), time.Now()
		var starts []time.Duration // of the transactions, which run one at a time
		var batches sync.WaitGroup
		for range 3 {
			batches.Go(func() {
				err := s.UpdateBatch(t.Context(), func(*store.Tx) error {
					starts = append(starts, time.Since(began))
					<-time.After(batchTime)
					return nil
				})
				if err != nil {
					t.Error(err)
				}
			})
		}
		<-time.After(batchTime + time.Millisecond)
		update(t, s, func(tx *store.Tx) error {
			starts = append(starts, time.Since(began))
			return tx.Create(service("a", "web"))
		})
		batches.Wait()
		// After each batch, the next one waits twice as long as that took.
		if want := []time.Duration{0, batchTime + time.Millisecond, 3 * batchTime, 6 * batchTime}; !slices.Equal(starts, want) {
			t.Errorf("the transactions started after %v, want %v", starts, want)
		}
	})
}
