package storetest_test

import (
	"fmt"
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
)

// recorder records the errors of a test instead of failing it.
type recorder struct {
	testing.TB
	cleanup func()
	errors  []string
}

func (l *recorder) Cleanup(f func()) { l.cleanup = f }
func (l *recorder) Errorf(format string, args ...any) {
	l.errors = append(l.errors, fmt.Sprintf(format, args...))
}

func TestNew_detectsModifiedObjects(t *testing.T) {
	inner := &recorder{TB: t}
	s := storetest.New(inner)
	err := s.Update(t.Context(), func(tx *store.Tx) error {
		return tx.Create(&swarmv1.Node{Id: "n", Spec: &swarmv1.NodeSpec{}})
	})
	if err != nil {
		t.Fatal(err)
	}
	shallow := store.Copy(s.View().Nodes.Get("n"))
	shallow.Spec.Availability = swarmv1.NodeSpec_DRAIN
	inner.cleanup()
	if len(inner.errors) != 1 || !strings.Contains(inner.errors[0], "Node n was modified") {
		t.Errorf("got %q", inner.errors)
	}
}
