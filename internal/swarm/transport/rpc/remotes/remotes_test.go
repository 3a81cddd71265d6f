package remotes_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/rpc/remotes"
)

func peer(id, addr string) *swarmv1.Peer { return &swarmv1.Peer{NodeId: id, Addr: addr} }

func addrs(r *remotes.Remotes) []string {
	var all []string
	for _, p := range r.List() {
		all = append(all, p.GetAddr())
	}
	return all
}

func changed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func TestSet_replacesTheManagers(t *testing.T) {
	r := remotes.New(peer("", "seed:2377"))
	first := r.Changed()
	r.Set([]*swarmv1.Peer{peer("b", "b:2377"), peer("a", "a:2377"), peer("c", "")})
	if diff := cmp.Diff([]string{"a:2377", "b:2377"}, addrs(r)); diff != "" {
		t.Error(diff)
	}
	if !changed(first) {
		t.Error("Changed was not closed")
	}
	second := r.Changed()
	r.Set([]*swarmv1.Peer{peer("a", "a:2377"), peer("b", "b:2377")})
	if changed(second) {
		t.Error("Changed was closed without a change")
	}
	r.Set([]*swarmv1.Peer{peer("a", "a:2377"), peer("b", "elsewhere:2377")})
	if !changed(second) {
		t.Error("Changed was not closed for a new address")
	}
}

func TestSet_ignoresAnEmptyList(t *testing.T) {
	r := remotes.New(peer("a", "a:2377"))
	r.Set(nil)
	r.Set([]*swarmv1.Peer{peer("b", "")})
	if diff := cmp.Diff([]string{"a:2377"}, addrs(r)); diff != "" {
		t.Error(diff)
	}
}

func TestSelect_prefersReliableManagersButTriesAll(t *testing.T) {
	a, b := peer("a", "a:2377"), peer("b", "b:2377")
	r := remotes.New(a, b)
	for range 100 {
		r.Observe(a, false)
	}
	times := map[string]int{}
	for range 200_000 {
		p, err := r.Select()
		if err != nil {
			t.Fatal(err)
		}
		times[p.GetNodeId()]++
	}
	// About 390 are expected.
	if times["a"] == 0 || times["a"] > 2000 {
		t.Errorf("the failing manager was selected %d times of 200,000", times["a"])
	}
	r.Observe(a, true)
	times = map[string]int{}
	for range 10_000 {
		p, _ := r.Select()
		times[p.GetNodeId()]++
	}
	if times["a"] < 4000 || times["b"] < 4000 {
		t.Errorf("two healthy managers were not selected equally often: %v", times)
	}
}

func TestSelect_skipsExcludedManagers(t *testing.T) {
	r := remotes.New(peer("a", "a:2377"), peer("b", "b:2377"))
	for range 100 {
		if p, err := r.Select("a"); err != nil || p.GetNodeId() != "b" {
			t.Fatalf("got %v, %v", p, err)
		}
	}
	if _, err := r.Select("a", "b:2377"); !errors.Is(err, remotes.ErrNone) {
		t.Errorf("got %v", err)
	}
	r.Remove(peer("b", "b:2377"))
	if _, err := r.Select("a"); !errors.Is(err, remotes.ErrNone) {
		t.Errorf("got %v", err)
	}
}

func TestPrefer_lastsWhileTheManagerIsKnownAndAnswers(t *testing.T) {
	a, b := peer("a", "a:2377"), peer("b", "b:2377")
	for name, c := range map[string]struct {
		event func(*remotes.Remotes)
		want  *swarmv1.Peer
	}{
		"it stays in the list":  {func(r *remotes.Remotes) { r.Set([]*swarmv1.Peer{peer("a", "a:2377")}) }, a},
		"another one fails":     {func(r *remotes.Remotes) { r.Observe(b, false) }, a},
		"another one wins":      {func(r *remotes.Remotes) { r.Prefer(b) }, b},
		"the own manager wins":  {func(r *remotes.Remotes) { r.Prefer(nil) }, nil},
		"it fails":              {func(r *remotes.Remotes) { r.Observe(a, false) }, nil},
		"it leaves the list":    {func(r *remotes.Remotes) { r.Set([]*swarmv1.Peer{b}) }, nil},
		"it wins after leaving": {func(r *remotes.Remotes) { r.Remove(a); r.Prefer(a) }, nil},
		"a minute passes":       {func(*remotes.Remotes) { <-time.After(time.Minute) }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := remotes.New(a, b)
				r.Prefer(a)
				c.event(r)
				if got := r.Preferred(); got != c.want {
					t.Errorf("preferred %v, want %v", got, c.want)
				}
			})
		})
	}
}
