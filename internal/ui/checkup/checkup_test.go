package checkup

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/model/doctorreport"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/swarmstatus"
	"github.com/skep/skep/internal/ui/model"
)

type fixedFeed struct{ view *model.View }

func (f fixedFeed) View() *model.View        { return f.view }
func (f fixedFeed) Changed() <-chan struct{} { return nil }

func swarmOf(nodes int) *model.View {
	v := &model.View{Kind: model.Swarm, Skep: true}
	for i := range nodes {
		v.Nodes = append(v.Nodes, &model.Node{Name: fmt.Sprint("n", i), State: "ready"})
	}
	return v
}

// start runs an Examiner of a manager that has one fault, and counts its examinations.
func start(t *testing.T, v *model.View) (*Examiner, *atomic.Int32) {
	var count atomic.Int32
	dial := func(context.Context, string, string) (net.Conn, error) {
		ours, theirs := net.Pipe()
		go func() {
			defer theirs.Close()
			r, err := http.ReadRequest(bufio.NewReader(theirs))
			if err != nil || r.Method != http.MethodGet || r.RequestURI != doctorreport.Path {
				t.Errorf("the request is %v: %v", r, err)
			}
			cause := fmt.Sprintf("The disk is %d%% full.", count.Add(1))
			fmt.Fprint(theirs, "HTTP/1.0 200 OK\r\n\r\n")
			_ = json.NewEncoder(theirs).Encode(doctorreport.Report{
				Nodes: []doctorreport.NodeSummary{{}}, Findings: []finding.Finding{{Check: finding.Disk, Cause: cause}},
			})
		}()
		return ours, nil
	}
	api, err := client.New(client.WithHost("unix:///pipe"), client.WithDialContext(dial))
	if err != nil {
		t.Fatal(err)
	}
	e := New(fixedFeed{v}, skepclient.New(api))
	go func() { _ = e.Run(t.Context()) }()
	return e, &count
}

func TestExaminer_asksAtIntervalsOnlyWhileAPageIsOpen(t *testing.T) {
	viewer, docker := swarmOf(3), swarmOf(3)
	viewer.User, docker.Skep = &access.User{Role: access.Viewer}, false
	for view, want := range map[*model.View]int32{swarmOf(3): 60, swarmOf(1000): 2, viewer: 0, docker: 0} {
		synctest.Test(t, func(t *testing.T) {
			e, count := start(t, view)
			if <-time.After(time.Hour); count.Load() != 0 {
				t.Error("the swarm was examined without a page")
			}
			began := time.Now()
			for ; time.Since(began) < time.Hour-10*time.Second; <-time.After(7 * time.Second) {
				if s := e.Status(view, nil); (s == nil) != (want == 0) {
					t.Fatalf("the status is %+v", s)
				}
			}
			if count.Load() != want {
				t.Errorf("%d examinations of %d nodes in an hour, want %d", count.Load(), len(view.Nodes), want)
			}
			if <-time.After(5 * time.Hour); count.Load() > want+1 {
				t.Errorf("%d examinations after the page was closed", count.Load()-want)
			}
			if s := e.Status(view, nil); s != nil && (!s.Pending || len(s.Faults) != 1 || !s.Faults[0].Since.Equal(began)) {
				t.Errorf("hours later, the status is %+v", s)
			}
		})
	}
}

func TestStatus_leavesOutWhatTheViewKnowsBetter(t *testing.T) {
	now, then, later := time.Now(), swarmOf(4), swarmOf(4)
	then.Nodes[1].State, then.Nodes[2].State, later.Nodes[1].State = "down", "down", "down"
	r := result{}.next(doctorreport.Report{Findings: []finding.Finding{
		{Check: finding.Replicas}, {Check: finding.Path, Node: "n0", Peer: "n1"},
		{Check: finding.Node, Node: "n1", Remedy: "Start it."}, {Check: finding.Node, Node: "n2"},
		{Check: finding.Quorum, Node: "n1"}, {Check: finding.Node, Node: "n3", Cause: "It is locked."},
	}}, nil, then, now)
	s := r.statusFor(later, now)
	if s.Pending || len(s.Faults) != 1 || s.Faults[0].Node != "n3" || s.Remedies["n1"][0] != "Start it." {
		t.Errorf("the status is %+v", s)
	}
	r = r.next(doctorreport.Report{}, errors.New("timeout"), later, now.Add(time.Minute))
	if s := r.statusFor(later, now); s.Failure != "timeout" || len(s.Faults) != 1 || !s.Examined.Equal(now) {
		t.Errorf("after a failure, the status is %+v", s)
	}
	if s := r.next(doctorreport.Report{}, nil, later, now).statusFor(later, now); s.Failure != "" || len(s.Faults) != 0 {
		t.Errorf("after a report without faults, the status is %+v", s)
	}
}

func TestStatus_showsTheFaultOfAServiceThatLooksWell(t *testing.T) {
	v := swarmOf(1)
	v.Services = []*model.Service{{Name: "up", Desired: 1, Running: 1}, {Name: "down", Desired: 1}, {Name: "stopped", Stopped: true}}
	var report doctorreport.Report
	for _, name := range []string{"up", "down", "removed", "stopped"} {
		report.Findings = append(report.Findings, finding.Finding{Check: finding.Replicas, Subject: finding.OfService(name)})
	}
	s := result{}.next(report, nil, v, time.Now()).statusFor(v, time.Now())
	if len(s.Faults) != 1 || s.Faults[0].Subject != "service up" {
		t.Errorf("the faults are %+v", s.Faults)
	}
}

func TestStatus_prefersTheAnswerOfSkepStatus(t *testing.T) {
	v := swarmOf(2)
	began := time.Now().Add(-time.Minute)
	r := result{}.next(doctorreport.Report{Findings: []finding.Finding{
		{Check: finding.Volume, Cause: "ended"}, {Check: finding.Clock, Cause: "old"}, {Check: finding.Path, Cause: "probed"},
	}}, nil, v, began)
	current := &swarmstatus.Status{Faults: []finding.Finding{{Check: finding.Clock, Cause: "new"}}}
	faults := r.updatedBy(current, v).statusFor(v, time.Now()).Faults
	if len(faults) != 2 || faults[0].Cause != "new" || faults[1].Cause != "probed" {
		t.Fatalf("the faults are %+v", faults)
	}
	if !faults[0].Since.Equal(began) || !current.Faults[0].Since.IsZero() {
		t.Errorf("the fault begins at %v, and in the shared status at %v", faults[0].Since, current.Faults[0].Since)
	}
}

func TestResult_takesTheRemovalOfDataOnlyFromACurrentStatus(t *testing.T) {
	v := swarmOf(3)
	older := finding.Finding{Check: finding.Volume, Remedy: "Run docker volume rm n1/data.", DeletesData: true}
	r := result{}.next(doctorreport.Report{Notes: []finding.Finding{older}}, nil, v, time.Now())
	if got := r.updatedBy(nil, v).advice; len(got) != 1 || got[0].Remedy == older.Remedy {
		t.Errorf("without a status: %+v", got)
	}
	if got := r.updatedBy(&swarmstatus.Status{Advice: []finding.Finding{older}}, v).advice; len(got) != 1 || got[0].Remedy != older.Remedy {
		t.Errorf("with a status: %+v", got)
	}
}
