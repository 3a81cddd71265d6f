package networkclient

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/testing/longtest"
)

// messageWith returns a message with one update.
func messageWith(u *skepv1.NetworkUpdate) *skepv1.FollowResponse {
	return &skepv1.FollowResponse{Networks: []*skepv1.NetworkUpdate{u}}
}

func update(version uint64, complete bool, members ...string) *skepv1.NetworkUpdate {
	u := &skepv1.NetworkUpdate{Id: "red", Version: version, Complete: complete}
	for _, id := range members {
		u.Members = append(u.Members, &skepv1.Member{Id: id})
	}
	return u
}

func TestState_appliesUpdates(t *testing.T) {
	without := func(u *skepv1.NetworkUpdate, gone ...string) *skepv1.NetworkUpdate { u.Gone = gone; return u }
	for _, c := range []struct {
		name    string
		told    []*skepv1.NetworkUpdate
		members []string
		version uint64 // for the next request to a manager
		changed bool   // by the last message
	}{
		{"a snapshot in one message", []*skepv1.NetworkUpdate{update(5, true, "a", "b")}, []string{"a", "b"}, 5, true},
		{"a change", []*skepv1.NetworkUpdate{update(5, true, "a", "b"), without(update(6, false, "c"), "a")}, []string{"b", "c"}, 6, true},
		{"a change in parts keeps the old version until the last", []*skepv1.NetworkUpdate{update(5, true, "a"), update(0, false, "b")}, []string{"a", "b"}, 5, true},
		{"the last part of a change", []*skepv1.NetworkUpdate{update(5, true, "a"), update(0, false, "b"), update(7, false, "c")}, []string{"a", "b", "c"}, 7, true},
		{"the first part of a snapshot", []*skepv1.NetworkUpdate{update(0, true, "a")}, nil, 0, false},
		{"a snapshot in parts", []*skepv1.NetworkUpdate{update(0, true, "a"), update(0, false, "b"), update(5, false, "c")}, []string{"a", "b", "c"}, 5, true},
		{"an incomplete snapshot", []*skepv1.NetworkUpdate{update(5, true, "a"), update(0, true, "b"), update(0, false, "c")}, []string{"a"}, 0, false},
		{"a complete snapshot", []*skepv1.NetworkUpdate{update(5, true, "a"), update(0, true, "b"), update(3, false, "c")}, []string{"b", "c"}, 3, true},
		{"an interrupted snapshot, and another one", []*skepv1.NetworkUpdate{update(5, true, "a"), update(0, true, "b"), update(0, true, "c"), update(9, false, "d")}, []string{"c", "d"}, 9, true},
		{"a change without a snapshot", []*skepv1.NetworkUpdate{update(5, false, "a")}, nil, 0, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := State{}
			var changed []string
			for _, u := range c.told {
				changed = s.apply(messageWith(u))
			}
			if got := slices.Sorted(maps.Keys(s["red"].Members)); !slices.Equal(got, c.members) {
				t.Errorf("got the members %q, want %q", got, c.members)
			}
			if got := s.versions()["red"]; got != c.version {
				t.Errorf("the version for managers is %d, want %d", got, c.version)
			}
			if (len(changed) == 1) != c.changed {
				t.Errorf("got the changed networks %q, want a change: %v", changed, c.changed)
			}
		})
	}
}

func TestState_removesNetworksThatTheNodeHasLeft(t *testing.T) {
	s := State{}
	s.apply(messageWith(update(5, true, "a")))
	if changed := s.apply(&skepv1.FollowResponse{Left: []string{"red", "never"}}); !slices.Equal(changed, []string{"red"}) || len(s) != 0 {
		t.Errorf("got the changed networks %q and the remaining state %v, want [\"red\"] and none", changed, s)
	}
	if changed := s.apply(messageWith(update(6, true, "b"))); len(changed) != 1 || len(s["red"].Members) != 1 {
		t.Errorf("after the node joined the network again: got %v, want one member", s["red"])
	}
}

func TestState_keepsSettingsThatAnUpdateOmits(t *testing.T) {
	s := State{}
	first := update(5, true)
	first.Settings = &skepv1.NetworkSettings{Name: "red"}
	s.apply(messageWith(first))
	s.apply(messageWith(update(6, false, "a")))
	if got := s["red"].Settings.GetName(); got != "red" {
		t.Errorf("the network's name is %q, want red", got)
	}
}

// A manager sends its members from 0 to its version, in parts of any size, to a node that
// loses its stream at any time.
func TestState_matchesTheManagersAfterInterruptedStreams(t *testing.T) {
	longtest.Check(t, func(t *rapid.T) {
		s, has := State{}, uint64(0)
		for range rapid.IntRange(1, 8).Draw(t, "calls") {
			has += uint64(rapid.IntRange(1, 5).Draw(t, "new"))
			knows := s.versions()["red"]
			all := !rapid.Bool().Draw(t, "same manager") || knows == 0
			if all {
				knows = 0
			}
			for next, first := knows+1, true; next <= has; first = false {
				u := &skepv1.NetworkUpdate{Id: "red", Complete: all && first}
				for range rapid.IntRange(1, 3).Draw(t, "in this part") {
					if next <= has {
						u.Members = append(u.Members, &skepv1.Member{Id: fmt.Sprint(next), Name: fmt.Sprint(next)})
						next++
					}
				}
				if next > has {
					u.Version = has
				}
				s.apply(messageWith(u))
				if next <= has && rapid.IntRange(0, 3).Draw(t, "broken off") == 0 {
					break
				}
			}
			if version := s.versions()["red"]; version != 0 {
				for i := range version {
					if id := fmt.Sprint(i + 1); !proto.Equal(s["red"].Members[id], &skepv1.Member{Id: id, Name: id}) {
						t.Fatalf("the state has version %d, but member %s is missing", version, id)
					}
				}
			}
		}
	})
}
