package nodes_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/google/go-cmp/cmp"

	"github.com/skep/skep/internal/standalone/discovery"
	"github.com/skep/skep/internal/standalone/discovery/nodes"
	"github.com/skep/skep/internal/testing/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func TestWatch_sendsTheListOnceAndClosesWhenDone(t *testing.T) {
	b, err := nodes.New("10.0.0.[1:2]:2375,[::1]:2375")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	updates := b.Watch(ctx)
	want := discovery.Update{Entries: discovery.Entries{"10.0.0.1:2375", "10.0.0.2:2375", "[::1]:2375"}}
	if diff := cmp.Diff(want, <-updates); diff != "" {
		t.Error(diff)
	}
	select {
	case u, open := <-updates:
		t.Errorf("got a second update: %v, channel open: %v", u, open)
	default:
	}
	cancel()
	if u, open := <-updates; open {
		t.Errorf("got an update after the end of the context: %v", u)
	}
}

func TestWatch_supportsConcurrentWatches(t *testing.T) {
	b, err := nodes.New("a:1")
	if err != nil {
		t.Fatal(err)
	}
	first, second := b.Watch(t.Context()), b.Watch(t.Context())
	if diff := cmp.Diff(<-first, <-second); diff != "" {
		t.Error(diff)
	}
}

func TestNew_rejects(t *testing.T) {
	for _, tc := range []struct{ name, list, want string }{
		{"nothing", " , ", "the list of engines is empty"},
		{"an address without a port", "web1", "address web1: missing port in address, please check you are using the correct discovery"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if _, err := nodes.New(tc.list); err == nil || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("error %v, want %q", err, tc.want)
			}
		})
	}
}

func TestRegister_isNotImplemented(t *testing.T) {
	b, err := nodes.New("a:1")
	if err != nil {
		t.Fatal(err)
	}
	err = b.Register(t.Context(), "b:1")
	if !errors.Is(err, discovery.ErrNotImplemented) || !errdefs.IsNotImplemented(err) || err.Error() != "not implemented in this discovery service" {
		t.Errorf("error %v", err)
	}
}
