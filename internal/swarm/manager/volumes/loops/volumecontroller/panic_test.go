package volumecontroller_test

import (
	"log/slog"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/replacement"
)

// panicInInstallations lets the leader panic in the middle of each installation on a node.
func (s *swarm) panicInInstallations(node string) {
	s.resign()
	s.catcher = panics.NewCatcher(s.Context(), slog.New(slog.DiscardHandler))
	s.lead()
	s.engines.change(node, func(d *disk) { d.onInstalled = func() { panic("a bug") } })
}

func TestSnapshotRestore_thatPanicsDelaysNoOtherMoveAndCanBeCanceled(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.member("db", mounting("data"))
		s.fill("n2", "files", "rows")
		s.deploy("app", mounting("files"))
		s.wantRunning("app", "n2")
		s.panicInInstallations("n1")
		restore := begin(func() error { return s.handOver(s.restoreOf(loadOn("n1", "data"))) })
		s.wantError(s.result(restore), "a bug in skep")

		if err := s.startMove(replacement.MoveRequest{Volume: "files", To: "n3"}); err != nil {
			s.Fatal(err)
		}
		s.wantRunning("app", "n3")

		s.do(func(tx *store.Tx) error { return replacement.CancelRestore(tx, "shop", time.Now()) })
		s.wantRunning("db", "n1")
	})
}

func TestSnapshotRestore_withoutDataCanBeCanceled(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.deploy("web", labeled(swarmv1.LabelStack, "shop"), constrained("node.id==n1"))
		s.wantRunning("web", "n1")
		cancel := func(tx *store.Tx) error { return replacement.CancelRestore(tx, "shop", time.Now()) }
		s.wantError(s.try(cancel), "is not being restored")
		s.stuck = true
		restore := begin(func() error { return s.handOver(s.restoreOf()) })
		s.pass(settleTime)
		s.wantError(s.redeploy("web"), "skep volume move --cancel --stack shop")

		s.do(cancel)
		s.wantError(s.result(restore), "a user has canceled it")
		s.stuck = false
		s.wantRunning("web", "n1")
		if image := s.wanted("web")[0].GetSpec().GetContainer().GetImage(); image == saved {
			s.Error("web has the image of the snapshot")
		}
	})
}
