package replacement_test

import (
	"errors"
	"testing"

	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/replacement"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

func TestRemoved_fromANodeWithoutACopyMakesNoChoice(t *testing.T) {
	for _, copies := range [][]localvolume.Copy{nil, {{Node: localvolume.Node{ID: "a"}, Origin: localvolume.Found}}} {
		s := storetest.New(t)
		err := s.Update(t.Context(), func(tx *store.Tx) error {
			putErr := records.Put(tx, &localvolume.Record{Name: "data", State: localvolume.Ambiguous, Copies: copies})
			_, err := replacement.Removed(tx, "data", []string{"other"}, false)
			return errors.Join(putErr, err)
		})
		if r := records.Get(s.View(), "data"); err != nil || r == nil || r.State != localvolume.Ambiguous {
			t.Errorf("got the record %+v, and the error %v", r, err)
		}
	}
}
