package simulation

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/daemon/metrics"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/api/homeplan"
	swarmmanager "github.com/skep/skep/internal/swarm/manager"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/manager/volumes/volumeapi"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/forecast"
	"github.com/skep/skep/internal/swarm/model/swarmstatus"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
	swarmnode "github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/ops/doctor"
	"github.com/skep/skep/internal/swarm/ops/statusreport"
)

// This file asks all readers of the verdict, and compares what they tell users. The UI shows the status, and the messages
// are the doctor's faults.

const comparedPlans = "plans that were compared"

// compareReaders checks that all readers agree on each stack, and returns the verdicts. No time passes meanwhile.
func (w *oddSwarm) compareReaders() []*forecast.Stack {
	synctest.Wait()
	verdicts := w.verdicts()
	status := w.status()
	scrape := scrapeMetrics(verdicts)
	if len(verdicts) != len(w.stacks) || len(status.Stacks) != len(w.stacks) {
		w.rules.violation("there are %d stacks, %d verdicts and %d lines of the status", len(w.stacks), len(verdicts), len(status.Stacks))
		return verdicts
	}
	for _, v := range verdicts {
		shown := status.Stack(v.Name)
		w.transcript.logf("status: %s: %s %v", v.Name, shown.Protection.Text, shown.Losses)
		w.disagree("skep status", v, w.checkStatus(v, shown))
		w.disagree("the doctor", v, checkFaults(v, shown.Faults))
		w.disagree("the metrics", v, w.checkMetrics(v, scrape))
		w.disagree("the plan", v, w.checkPlan(v))
	}
	for _, volume := range w.listVolumes() {
		if volume.Forecast != nil {
			v := verdictOf(verdicts, volume.Forecast.Name)
			w.disagree("skep volume ls", v, checkVolume(v, volume))
		}
	}
	return verdicts
}

// disagree reports a difference between a reader and a verdict, unless that is "".
func (w *oddSwarm) disagree(reader string, v *forecast.Stack, difference string) {
	if difference != "" {
		encoded, _ := json.Marshal(v) // it cannot fail
		w.rules.violation("%s disagrees about stack %s: %s; the verdict is %s", reader, v.Name, difference, encoded)
	}
}

// nodesUp returns the IDs of the nodes that the managers count as up. They are their hostnames too.
func (w *oddSwarm) nodesUp() (ids []string) {
	for n := range w.rules.truth().Nodes.All() {
		if !tasks.NodeDown(n) {
			ids = append(ids, n.GetId())
		}
	}
	return ids
}

func (w *oddSwarm) checkStatus(v *forecast.Stack, shown *swarmstatus.Stack) string {
	if !reflect.DeepEqual(shown.Forecast, v) {
		return fmt.Sprintf("it has the verdict %+v", shown.Forecast)
	}
	if len(shown.Losses) != len(w.nodesUp()) {
		return fmt.Sprintf("it answers for %d machines", len(shown.Losses))
	}
	for _, line := range shown.Losses {
		loss := v.Without(line.Hostname)
		isSafe := loss.Outcome == forecast.GoesOn || loss.Outcome == forecast.Returns && len(loss.LeftBehind) == 0
		if !strings.Contains(line.Answer.Text, keywords(loss)) || isSafe != (line.Answer.Level == swarmstatus.Good) {
			return fmt.Sprintf("it says %+v", line)
		}
		if !isSafe && shown.Protection.Level == swarmstatus.Good {
			return fmt.Sprintf("it sums up as %q", shown.Protection.Text)
		}
	}
	return ""
}

// keywords returns words that the status must have for a machine.
func keywords(loss forecast.Loss) string {
	switch loss.Outcome {
	case forecast.GoesOn:
		return "goes on"
	case forecast.Returns:
		return "back in " + words.Duration(loss.Outage)
	case forecast.StaysDown:
		return loss.Obstacle.Reason
	default:
		return "NOT CHECKED"
	}
}

// indispensable returns the machines without which a stack stays down until a user acts, although it asks for a failover.
func indispensable(v *forecast.Stack) (hostnames []string) {
	for _, loss := range v.Losses {
		if v.AsksForFailover && loss.Outcome == forecast.StaysDown && !loss.Obstacle.IsPending {
			hostnames = append(hostnames, loss.Hostname)
		}
	}
	return hostnames
}

// checkFaults gets the faults that the status and the UI show for the stack.
func checkFaults(v *forecast.Stack, faults []finding.Finding) string {
	isBroken := len(indispensable(v)) > 0
	namesStack := func(f finding.Finding) bool { return strings.Contains(f.Cause, v.Name) }
	if isBroken && !slices.ContainsFunc(faults, namesStack) {
		return fmt.Sprintf("it has no fault of the stack in %+v", faults)
	}
	for _, f := range faults {
		if !isBroken && f.Subject == "failover of "+v.Title() {
			return "it has the fault " + f.Cause
		}
	}
	return ""
}

// scrapeMetrics returns the lines about forecasts. The simulation has no manager.Manager, which only passes the verdicts on.
func scrapeMetrics(verdicts []*forecast.Stack) []string {
	m := metrics.New("", nil)
	m.Watch(func() metrics.Swarm {
		return metrics.Swarm{ID: clusterID, Leader: &swarmmanager.Counts{Forecasts: verdicts}}
	})
	answer := httptest.NewRecorder()
	m.Handler().ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/metrics", http.NoBody))
	return slices.DeleteFunc(strings.Split(answer.Body.String(), "\n"), func(line string) bool { return !strings.HasPrefix(line, "swarm_forecast_") })
}

func (w *oddSwarm) checkMetrics(v *forecast.Stack, scrape []string) string {
	for _, id := range w.nodesUp() {
		var got, want []string
		for _, line := range scrape {
			if strings.Contains(line, `node="`+id+`"`) && strings.Contains(line, `stack="`+v.Name+`"`) {
				name, _, _ := strings.Cut(strings.TrimPrefix(line, "swarm_forecast_"), "{")
				_, value, _ := strings.Cut(line, "} ")
				got = append(got, name+" "+value)
			}
		}
		switch loss := v.Without(id); loss.Outcome {
		case forecast.GoesOn:
		case forecast.Returns:
			want = []string{fmt.Sprint("loss_seconds ", loss.MaxLoss.Seconds()), fmt.Sprint("outage_seconds ", loss.Outage.Seconds())}
		case forecast.StaysDown:
			want = []string{"stays_down 1"}
		default:
			want = []string{"not_checked 1"}
		}
		if !slices.Equal(got, want) {
			return fmt.Sprintf("they have %q for %s", got, id)
		}
	}
	return ""
}

// checkPlan plans a deploy that changes nothing. A plan is about the state after a deploy, so it may differ from the verdict
// until all services run, and while skep is at work on an obstacle.
func (w *oddSwarm) checkPlan(v *forecast.Stack) string {
	view := w.rules.truth()
	previews := w.previews()
	var planned *forecast.Stack
	in := homeplan.Input{Stack: v.Name, View: view, Preview: previews.Preview(view, time.Now())}
	in.Forecast = func(services []*swarmv1.Service, homes map[string]string) ([]*forecast.Stack, error) {
		all, err := previews.ForecastAfter(w.log.committedStore, view, services, homes, time.Now())
		if len(services) > 0 {
			planned = verdictOf(all, v.Name)
		}
		return all, err
	}
	isSteady := !slices.ContainsFunc(v.Threats(), func(t forecast.Threat) bool { return t.IsPending })
	for _, s := range records.ServicesOf(view, v.Name) {
		in.Add(proto.CloneOf(s.GetSpec()))
		isSteady = isSteady && runsFully(view, s)
	}
	plan := homeplan.Plan(in)
	if !isSteady || len(plan.Refusals) > 0 {
		return ""
	}
	w.count(comparedPlans)
	for _, id := range w.nodesUp() {
		if loss := planned.Without(id); loss.Outcome != v.Without(id).Outcome {
			return "it expects that the stack " + loss.Text()
		}
	}
	slices.Sort(plan.Indispensable)
	if !slices.Equal(plan.Indispensable, indispensable(v)) {
		return fmt.Sprintf("it warns of %v", plan.Indispensable)
	}
	return ""
}

// runsFully reports whether a deploy would start no task of a service.
func runsFully(view *store.View, s *swarmv1.Service) bool {
	serving := uint64(0)
	for t := range view.Tasks.ByService(s.GetId()) {
		if tasks.Serves(t) && tasks.UpToDate(s, t) {
			serving++
		} else if tasks.Wanted(t) && !tasks.IsJob(s) {
			return false
		}
	}
	if tasks.IsGlobal(s) {
		return serving > 0
	}
	return serving == s.GetSpec().GetReplicated().GetReplicas()
}

func (w *oddSwarm) listVolumes() (all []*volumestatus.Volume) {
	leader, _ := w.log.leading()
	checker := leader.checker()
	checker.Store = w.log.committedStore
	checker.Scheduler = w.previews()
	list, err := volumeapi.New(checker, nil).List(context.Background(), &skepv1.ListVolumesRequest{})
	if err != nil {
		w.rules.violation("skep volume ls fails: %v", err)
	}
	for _, encoded := range list.GetVolumes() {
		volume := new(volumestatus.Volume)
		if err := json.Unmarshal(encoded, volume); err != nil {
			w.rules.violation("skep volume ls has %s: %v", encoded, err)
		}
		all = append(all, volume)
	}
	return all
}

func checkVolume(v *forecast.Stack, volume *volumestatus.Volume) string {
	if !reflect.DeepEqual(volume.Forecast, v) {
		return fmt.Sprintf("%s has the verdict %+v", volume.Name, volume.Forecast)
	}
	if volume.Standby == nil || volume.Current == nil {
		return ""
	}
	loss := v.Without(volume.Current.Node.ID)
	isBack := loss.Outcome == forecast.Returns || loss.Outcome == forecast.GoesOn
	if volume.Standby.FailsOver && !isBack || !volume.Standby.FailsOver && loss.MaxLoss > 0 {
		return fmt.Sprintf("the standby of %s fails over: %v", volume.Name, volume.Standby.FailsOver)
	}
	return ""
}

// status returns the answer of skep status, with the faults of the doctor.
func (w *oddSwarm) status() swarmstatus.Status {
	facts, report, _ := w.doctorOn(w.raftLeader()).Glance(context.Background())
	return statusreport.New(facts, report)
}

func (w *oddSwarm) doctorOn(n *node) *doctor.Doctor {
	return doctor.New(doctor.Config{
		Node: examinedNode{w, n}, Scheduler: w.previews(), Volumes: volumeSettings(),
		Findings: func() []finding.Finding { return nil }, Dirs: func() []string { return nil },
	})
}

// examinedNode is a node as its doctor sees it. It implements doctor.Node.
type examinedNode struct {
	swarm *oddSwarm
	node  *node
}

func (e examinedNode) Local() swarmnode.Local {
	return swarmnode.Local{State: swarmnode.Active, NodeID: e.node.id}
}

func (e examinedNode) CertificateValidity() (from, to time.Time) {
	return time.Now().Add(-time.Hour), time.Now().Add(never)
}

func (e examinedNode) Store() *store.Store   { return e.swarm.log.committedStore }
func (e examinedNode) LastBackup() time.Time { return time.Now() }

func (e examinedNode) Members() map[string]*swarmv1.ManagerStatus { return e.swarm.raftMembers() }

// DialEngine returns a pipe that answers one request with the facts of a node.
func (e examinedNode) DialEngine(ctx context.Context, nodeID string) (net.Conn, error) {
	n := e.swarm.nodeByID(nodeID)
	if n.stop == nil {
		return nil, errNoAnswer(nodeID)
	}
	answer := httptest.NewRecorder()
	if err := json.NewEncoder(answer).Encode(e.swarm.doctorOn(n).NodeFacts(ctx, true)); err != nil {
		return nil, err
	}
	client, server := net.Pipe()
	go func() {
		defer server.Close()
		if _, err := http.ReadRequest(bufio.NewReader(server)); err == nil {
			_ = answer.Result().Write(server) // or else the doctor has gone
		}
	}()
	return client, nil
}
