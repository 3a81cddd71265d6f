package pages

import (
	"context"
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/internal/ui/model"
)

func TestVolumes_areMeasuredOnlyForTheirPage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mib := func(n int64) *volumestatus.Copy { return &volumestatus.Copy{Size: new(n << 20)} }
		answers := make(chan []volumestatus.Volume)
		measure := func(ctx context.Context) ([]volumestatus.Volume, error) {
			select {
			case all := <-answers:
				return all, nil
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		v, _ := protectedShop()
		v.Volumes = []*model.Volume{{Name: "db"}, {Name: "global"}, {Name: "silent"}}
		h := New(newFakeFeed(v), Options{Sizes: runPoller(t, measure)})
		get(t, h, "/stacks/shop")
		synctest.Wait()
		select {
		case answers <- nil:
			t.Fatal("another page has measured the volumes")
		default:
		}

		wantInPage(t, get(t, h, "/volumes"), http.StatusOK, "are measuring")
		answers <- []volumestatus.Volume{
			{Name: "db", State: localvolume.Placed, Current: mib(7), Copies: []*volumestatus.Copy{mib(1)}},
			{Name: "global", State: volumestatus.Untracked, Unrecorded: []*volumestatus.Copy{mib(1), mib(2)}},
			{Name: "silent", State: localvolume.Placed, Current: &volumestatus.Copy{}},
		}
		synctest.Wait()
		wantInPage(t, get(t, h, "/volumes"), http.StatusOK, `"Size">7MiB<`, `"Size">3MiB<`, `"Size"><`, "were measured")
	})
}
