package pages

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/model/doctorreport"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/history"
	"github.com/skep/skep/internal/swarm/model/swarmstatus"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/internal/ui/model"
	"github.com/skep/skep/internal/ui/ondemand"
)

func markOf(level swarmstatus.Level, text string) swarmstatus.Mark {
	return swarmstatus.Mark{Level: level, Text: text}
}

// protectedShop returns a view and a status with the stack shop, which runs and is protected.
func protectedShop() (*model.View, *swarmstatus.Status) {
	v := stackView(1)
	v.Skep = true
	v.TracksVolumes = true
	return v, &swarmstatus.Status{
		Machines: markOf(swarmstatus.Plain, "3 of 3 machines"),
		Disk:     markOf(swarmstatus.Plain, "n2, 41%"),
		Messages: markOf(swarmstatus.Bad, "NONE"),
		Stacks: []swarmstatus.Stack{{
			Name: "shop", Homes: []string{"n1"},
			Release:    markOf(swarmstatus.Plain, "17"),
			Protection: markOf(swarmstatus.Good, "back in 1m"),
			Saved:      markOf(swarmstatus.Good, "3h ago, tested 1h ago"),
			Losses:     []swarmstatus.Loss{{Hostname: "n3", Answer: markOf(swarmstatus.Good, "goes on")}},
		}},
	}
}

// runPoller returns a Poller that runs until the end of the test.
func runPoller[T any](t *testing.T, read func(context.Context) (T, error)) *ondemand.Poller[T] {
	p := ondemand.New(read, 5*time.Second, 5*time.Second)
	go func() { _ = p.Run(t.Context()) }()
	return p
}

// withStatus returns pages whose manager always gives the same answer.
func withStatus(t *testing.T, v *model.View, s *swarmstatus.Status, err error) http.Handler {
	read := func(context.Context) (*swarmstatus.Status, error) { return s, err }
	return New(newFakeFeed(v), Options{Status: runPoller(t, read)})
}

func TestStacks_showTheMarksOfTheManagers(t *testing.T) {
	v, s := protectedShop()
	h := withStatus(t, v, s, nil)
	for _, path := range []string{"/", "/stacks", "/stacks/shop"} {
		wantInPage(t, get(t, h, path), http.StatusOK, ">17<", ">n1<", "If its home dies", `ok">back in 1m<`, `ok">3h ago, tested 1h ago<`)
	}
	for _, path := range []string{"/", "/stacks"} {
		wantInPage(t, get(t, h, path), http.StatusOK, "3 of 3 machines", "n2, 41%", `bad">NONE<`)
	}
	wantInPage(t, get(t, h, "/"), http.StatusOK, "No problems found")
	wantInPage(t, get(t, h, "/stacks/shop"), http.StatusOK, `>n3</th><td><span class="state mark ok">goes on<`)
}

func TestStacks_includeTheServicesOutsideOfStacks(t *testing.T) {
	v, s := protectedShop()
	v.Services = append(v.Services, &model.Service{ID: "lone", Name: "shop"})
	s.Stacks = append(s.Stacks, swarmstatus.Stack{Name: "shop", IsService: true, Homes: []string{"n7"}})
	w := get(t, withStatus(t, v, s, nil), "/stacks")
	wantInPage(t, w, http.StatusOK, `href="/services/shop"`, "/logs/service/shop", ">n7<", `href="/stacks/shop"`, ">n1<")
}

func TestPages_beginWithAnOutage(t *testing.T) {
	v, s := protectedShop()
	outage := doctorreport.Outage{Name: "shop", Cause: "n1 is down", To: "n2", ReturnsIn: 40 * time.Second, LostAfter: time.Now()}
	s.Outages = []doctorreport.Outage{outage}
	home := &volumestatus.Copy{Node: volumestatus.Node{Hostname: "n1", Down: true}}
	v.Volumes = []*model.Volume{{Status: &volumestatus.Volume{Stack: "shop", Current: home, Services: []string{"shop_s0"}}}}
	h := withStatus(t, v, s, nil)
	for _, path := range []string{"/", "/stacks", "/stacks/shop"} {
		w := get(t, h, path)
		wantInPage(t, w, http.StatusOK, "will be missing.", "There is nothing to do.")
		wantNotInPage(t, w, "No problems", "ways out")
		_, first, _ := strings.Cut(w.Body.String(), "<h2")
		if !strings.HasPrefix(first, ">"+outage.Headline()) {
			t.Errorf("%s begins with %.100s", path, first)
		}
	}
}

func TestOverview_saysWhatIsNotProtected(t *testing.T) {
	for want, change := range map[string]func(*swarmstatus.Stack){
		"Snapshot: NONE<":     func(s *swarmstatus.Stack) { s.Saved = markOf(swarmstatus.Bad, "NONE") },
		"Snapshot: NONE yet<": func(s *swarmstatus.Stack) { s.Saved = markOf(swarmstatus.Warning, "NONE yet") },
		"Without n3: STAYS DOWN: add a standby": func(s *swarmstatus.Stack) {
			s.Protection = markOf(swarmstatus.Bad, "STAYS DOWN")
			s.Losses[0].Answer = markOf(swarmstatus.Bad, "STAYS DOWN: add a standby")
		},
	} {
		v, s := protectedShop()
		change(&s.Stacks[0])
		w := get(t, withStatus(t, v, s, nil), "/")
		wantInPage(t, w, http.StatusOK, "1 stack is not protected", want)
		wantNotInPage(t, w, "No problems")
	}
}

func TestOverview_showsFindingsWithARemedyOnEachLine(t *testing.T) {
	v, s := protectedShop()
	v.Nodes = []*model.Node{{ID: "n", Name: "n1", State: "down"}}
	s.Advice = []finding.Finding{{Cause: "There are no snapshots.", Remedy: "Set them up. Test them."}}
	s.Faults = []finding.Finding{
		{Check: finding.Disk, Cause: "It is full.", Remedy: "Prune; or buy one."},
		{Check: finding.Node, Node: "n1", Remedy: "Start it; or remove it."},
	}
	wantInPage(t, get(t, withStatus(t, v, s, nil), "/"), http.StatusOK, "2 problems", "There are no snapshots.",
		"<span>Test them.</span>", "<span>Or buy one.</span>", "<span>Or remove it.</span>")
}

func TestOverview_countsTheFaultsThatAViewerMayNotSee(t *testing.T) {
	v, s := protectedShop()
	v.User = &access.User{Role: access.Viewer}
	s.HiddenFaults = 2
	w := get(t, withStatus(t, v, s, nil), "/")
	wantInPage(t, w, http.StatusOK, "No problems found in your stacks", "2 faults that only admins see")
	wantNotInPage(t, w, "It examines", "Receivers")
}

func TestOverview_listsTheReceivers(t *testing.T) {
	v, s := protectedShop()
	s.Receivers = []swarmstatus.Receiver{{Name: "chat", Waiting: 2, Error: "status 500"}, {Name: "watchdog", IsHeartbeat: true}}
	w := get(t, withStatus(t, v, s, nil), "/")
	wantInPage(t, w, http.StatusOK, ">chat<", "2 messages wait", "status 500", ">watchdog<", "signs of life")
}

func TestPages_sayThatAStatusIsUnconfirmed(t *testing.T) {
	v, s := protectedShop()
	s.IsUnconfirmed = true
	s.Manager = "n2"
	wantInPage(t, get(t, withStatus(t, v, s, nil), "/"), http.StatusOK, "It is what n2 knows.", "No known problems")
}

func TestPages_workWithoutTheRouteOfTheStatus(t *testing.T) {
	v, _ := protectedShop()
	h := withStatus(t, v, nil, skepclient.ErrNoRoute)
	for _, path := range []string{"/", "/stacks", "/stacks/shop", "/nodes"} {
		w := get(t, h, path)
		wantInPage(t, w, http.StatusOK, "</main>")
		wantNotInPage(t, w, "status-notice", "unknown", "If its home dies")
	}
	wantInPage(t, get(t, h, "/"), http.StatusOK, "No problems found")
}

func TestLive_takesTheStatusAwayWhenItCannotBeRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, status := protectedShop()
		var requests atomic.Int32
		read := func(context.Context) (*swarmstatus.Status, error) {
			if requests.Add(1) > 1 {
				return nil, errors.New("broken pipe")
			}
			return status, nil
		}
		h := New(newFakeFeed(v), Options{Status: runPoller(t, read)})
		get(t, h, "/services")
		synctest.Wait()
		if requests.Load() != 0 {
			t.Error("a page without the status has asked for it")
		}
		s := open(t, h, liveAddress(t, h, "/"))
		defer s.stop()
		began := time.Now()
		s.next()
		m := s.next()
		for _, want := range []string{"broken pipe", "No known problems", ">unknown<"} {
			if !m.has(want) {
				t.Errorf("the page lacks %q: %v", want, m)
			}
		}
		if m.has("back in 1m") || time.Since(began) != 5*time.Second {
			t.Errorf("after %v, the page is %v", time.Since(began), m)
		}
	})
}

func TestStatus_isShownAsText(t *testing.T) {
	const evil = "<img src=x>"
	v, s := protectedShop()
	bad := swarmstatus.Mark{Text: evil, Level: swarmstatus.Bad}
	s.Stacks[0] = swarmstatus.Stack{
		Name: "shop", Homes: []string{evil}, Release: bad, Protection: bad, Saved: bad,
		Losses: []swarmstatus.Loss{{Hostname: evil, Answer: bad}},
	}
	s.Machines = swarmstatus.Mark{Text: evil, Level: evil}
	s.Outages = []doctorreport.Outage{{Name: evil, Cause: evil, Ways: volumestatus.Ways{{Text: evil, Command: evil}}}}
	s.Advice = []finding.Finding{{Node: evil, Cause: evil, Remedy: evil}}
	s.Receivers = []swarmstatus.Receiver{{Name: evil, Error: evil}}
	h := withStatus(t, v, s, nil)
	for _, path := range []string{"/", "/stacks", "/stacks/shop"} {
		w := get(t, h, path)
		wantInPage(t, w, http.StatusOK, evil)
		if strings.Contains(w.Body.String(), "<img") {
			t.Errorf("%s has a text as HTML", path)
		}
	}
}

func TestHistory_includesFailoversAndTheirLostWrites(t *testing.T) {
	for age, wantNotice := range map[time.Duration]bool{time.Hour: true, 25 * time.Hour: false} {
		v, runner, swarm := withHistory(t)
		swarm.answers[history.Path("shop")] = fmt.Sprintf(`{"Deploys":[{"Number":1,"Outcome":"ok"}],"Events":[
			{"ID":"a","Kind":"failover","Time":%q,"From":"n1","To":"n2","LostAfter":"2026-01-02T03:04:05Z"},
			{"ID":"b","Kind":"move","From":"n3","To":"n1"}]}`, time.Now().Add(-age).Format(time.RFC3339))
		w := get(t, New(newFakeFeed(v), Options{Deployments: runner}), "/stacks/shop")
		wantInPage(t, w, http.StatusOK, `"why">failover from n1 to n2; the writes after 2026-01-02 03:04:05 UTC were lost`,
			"move from n3 to n1", `id="h-1"`)
		wantNotInPage(t, w, "Roll back to 1")
		if strings.Contains(w.Body.String(), "recent-loss") != wantNotice {
			t.Errorf("after %v, the notice is not %t", age, wantNotice)
		}
	}
}

func TestStack_listsTheWorstLossesOfManyMachines(t *testing.T) {
	v, s := protectedShop()
	s.Stacks[0].Losses = make([]swarmstatus.Loss, 100)
	s.Stacks[0].Losses[98].Hostname = "harmless"
	s.Stacks[0].Losses[99].Answer = markOf(swarmstatus.Bad, "STAYS DOWN")
	w := get(t, withStatus(t, v, s, nil), "/stacks/shop")
	wantInPage(t, w, http.StatusOK, "STAYS DOWN", "lists all 100 machines")
	wantNotInPage(t, w, "harmless")
}

func TestStack_hasTheFaultsAndTheAdviceThatTheManagersGiveIt(t *testing.T) {
	v, s := protectedShop()
	s.Faults = []finding.Finding{{Check: finding.Disk, Cause: "The disk of shop is full."}}
	s.Stacks[0].Faults = []finding.Finding{{Check: finding.Volume, Node: "n1", Cause: "It has the copy.", Remedy: "Save it. Remove it."}}
	s.Stacks[0].Advice = []finding.Finding{{Check: finding.Snapshot, Cause: "It has no snapshot."}}
	w := get(t, withStatus(t, v, s, nil), "/stacks/shop")
	wantInPage(t, w, http.StatusOK, "1 fault", "It has the copy.", "<span>Remove it.</span>", `href="/nodes/n1"`, "It has no snapshot.")
	wantNotInPage(t, w, "is full")
}
