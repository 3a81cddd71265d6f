package doctor

import (
	"bufio"
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"io"
	"maps"
	"net/http"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/api/users"
	"github.com/skep/skep/internal/swarm/manager"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// The paths of the report, of a node's facts, and of the report on a node's networks. They are extensions of Docker's API.
const (
	ReportPath   = "/skep/doctor"
	FactsPath    = "/skep/doctor/node"
	NetworksPath = "/skep/networks"
)

const (
	// askTimeout is how long a manager waits for the facts of a node.
	askTimeout = 4200 * time.Millisecond
	// maxParallel is the number of nodes that are examined at a time.
	maxParallel = 256
	// maxFacts limits the answer of a node, in bytes.
	maxFacts = 256 << 10
	// startTime is how long a task may take to start before its service counts as lacking it.
	startTime = time.Minute
	// signTime is how long the managers may take to sign a certificate. An external CA gets 10 seconds.
	signTime = 15 * time.Second
)

// swarmFacts asks each node once, and reads the rest from the local store.
func (d *Doctor) swarmFacts(ctx context.Context, s *store.Store) Facts {
	self, swarm := d.cfg.Node.Local().NodeID, &SwarmFacts{LastBackup: d.cfg.Node.LastBackup()}
	nodes := slices.Collect(s.View().Nodes.All())
	members := make([]Member, len(nodes))
	var asking errgroup.Group
	asking.SetLimit(maxParallel)
	for i, n := range nodes {
		m := &members[i]
		*m = memberOf(n)
		if m.ID == self {
			swarm.Examiner = m.Hostname
		}
		asking.Go(func() error {
			m.Asked = time.Now()
			m.Facts, m.Outcome = d.factsOf(ctx, n, m.ID == self)
			m.Received = time.Now()
			return nil
		})
	}
	_ = asking.Wait() // no function returns an error
	slices.SortFunc(members, func(a, b Member) int {
		return cmp.Or(cmp.Compare(a.Hostname, b.Hostname), cmp.Compare(a.ID, b.ID))
	})
	view, now := s.View(), time.Now()
	dataFaults, lacksData := volumeFaults(view, d.cfg.Volumes)
	swarm.Services, swarm.RootExpires = servicesOf(view, now, lacksData), rootExpiry(view)
	swarm.Unsigned, swarm.ExternalCAs, swarm.Overlaps = unsignedNodes(view, now), externalCAs(view), overlaps(view)
	standbyFaults, standbyNotes := standbyFindings(view, now)
	swarm.Notes = slices.Concat(standbyNotes, stackNotes(view, now), dataNotices(view), ambiguousNames(view), mistakenLabels(view))
	swarm.Findings = slices.Concat(dataFaults, standbyFaults)
	if d.cfg.SwarmFindings != nil {
		swarm.Findings = append(swarm.Findings, d.cfg.SwarmFindings()...)
	}
	failoverFaults, failoverNotes := failoverFindings(view, now)
	swarm.Findings, swarm.Notes = append(swarm.Findings, failoverFaults...), append(swarm.Notes, failoverNotes...)
	cleanFindings(swarm.Findings)
	return Facts{Now: now, Nodes: members, Swarm: swarm}
}

func memberOf(n *swarmv1.Node) Member {
	return Member{
		ID: n.GetId(), Hostname: printable(cmp.Or(n.GetDescription().GetHostname(), n.GetId())),
		Address:        cmp.Or(n.GetStatus().GetAddr(), "an unknown address"),
		Manager:        n.GetRole() == swarmv1.NodeRole_MANAGER,
		Down:           n.GetStatus().GetState() == swarmv1.NodeStatus_DOWN,
		Drained:        n.GetSpec().GetAvailability() == swarmv1.NodeSpec_DRAIN,
		DiskNearlyFull: extension.DiskOf(n.GetDescription()) != extension.DiskOK,
		BehindNAT:      addressBehindNAT(n),
		PortConflicts:  extension.PortConflictsOf(n.GetDescription()),
	}
}

func (d *Doctor) factsOf(ctx context.Context, n *swarmv1.Node, isSelf bool) (*NodeFacts, Outcome) {
	switch {
	case isSelf:
		return new(d.ownFacts(ctx)), Answered
	case extension.Stock(n):
		return nil, Stock
	case extension.CapabilitiesOf(n.GetDescription()).EngineAPI == "none":
		return nil, Closed
	}
	return d.ask(ctx, n.GetId())
}

// ask requests the facts of another node through its tunnel to this manager.
func (d *Doctor) ask(ctx context.Context, nodeID string) (*NodeFacts, Outcome) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	conn, err := d.cfg.Node.DialEngine(ctx, nodeID)
	if err != nil {
		return nil, Silent
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://node"+FactsPath, http.NoBody)
	if err != nil || request.Write(conn) != nil {
		return nil, Silent
	}
	resp, err := http.ReadResponse(bufio.NewReader(io.LimitReader(conn, maxFacts)), request)
	if err != nil {
		return nil, Silent
	}
	defer resp.Body.Close()
	defer conn.Close() // first, or closing the body would wait for its end
	// Earlier releases pass the request to their engine, or refuse it.
	if resp.StatusCode == http.StatusNotFound || resp.StatusCode == http.StatusForbidden {
		return nil, Outdated
	}
	facts := &NodeFacts{}
	if resp.StatusCode != http.StatusOK || json.NewDecoder(resp.Body).Decode(facts) != nil || facts.ID != nodeID {
		if ctx.Err() != nil {
			return nil, Silent
		}
		return nil, Garbled
	}
	facts.limitLists()
	facts.cleanTexts()
	return facts, Answered
}

// servicesOf omits the services that only wait because their owner lacks data. That data has its own finding.
func servicesOf(v *store.View, now time.Time, lacksData map[string]bool) []Service {
	starting := map[string]int{}
	for t := range v.Tasks.Unordered() {
		if isStarting(t, now) && v.Nodes.Get(t.GetNodeId()).GetStatus().GetState() != swarmv1.NodeStatus_DOWN {
			starting[t.GetServiceId()]++
		}
	}
	byName := map[string]*swarmv1.Service{}
	for s := range v.Services.All() {
		byName[s.GetSpec().GetAnnotations().GetName()] = s
	}
	var all []Service
	for _, c := range manager.CountServices(v, now) {
		s := byName[c.Name]
		waiting := c.Pending["volume"] + c.Pending["waiting"]
		if lacksData[ownerOf(s)] && waiting > 0 && c.Running+waiting >= c.Desired {
			continue
		}
		all = append(all, Service{
			Name: c.Name, Desired: c.Desired, Running: c.Running, Starting: starting[s.GetId()],
			Pending: c.Pending, Failed: c.Failed, Job: tasks.IsJob(s), Held: skeplabel.IsHeld(s.GetSpec()),
			Paused: swarmv1.UpdatePaused(s), OutOfRestarts: c.OutOfRestarts, Exited: c.Exited,
		})
	}
	slices.SortFunc(all, func(a, b Service) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

func isStarting(t *swarmv1.Task, now time.Time) bool {
	isNew := now.Sub(t.GetMeta().GetCreatedAt().AsTime()) < startTime
	return isNew && tasks.Wanted(t) && t.GetStatus().GetState() < swarmv1.TaskState_RUNNING &&
		extension.PendingReason(t.GetStatus()).EndsByItself()
}

func rootExpiry(v *store.View) time.Time {
	for c := range v.Clusters.All() {
		if block, _ := pem.Decode(c.GetRootCa().GetCaCert()); block != nil {
			if root, err := x509.ParseCertificate(block.Bytes); err == nil {
				return root.NotAfter
			}
		}
	}
	return time.Time{}
}

func unsignedNodes(v *store.View, now time.Time) (names []string) {
	for n := range v.Nodes.All() {
		if swarmv1.AwaitsCertificate(n) && now.Sub(n.GetMeta().GetUpdatedAt().AsTime()) > signTime {
			names = append(names, memberOf(n).Hostname)
		}
	}
	slices.Sort(names)
	return names
}

func externalCAs(v *store.View) (urls []string) {
	for c := range v.Clusters.All() {
		for _, external := range c.GetSpec().GetCaConfig().GetExternalCas() {
			urls = append(urls, printable(external.GetUrl()))
		}
	}
	return urls
}

func overlaps(v *store.View) (all []Overlap) {
	registry, err := users.Decode(v.Resources.ByName(users.ResourceName))
	if err != nil {
		return nil // no user is admitted then
	}
	for _, stack := range stacksOf(v) {
		for _, u := range registry.Users {
			for _, granted := range u.Stacks {
				if access.SharedName(stack, granted) != "" {
					all = append(all, Overlap{Stack: printable(stack), Granted: granted, User: u.Name})
				}
			}
		}
	}
	return all
}

func stacksOf(v *store.View) []string {
	stacks := map[string]bool{}
	for s := range v.Services.All() {
		stacks[s.GetSpec().GetAnnotations().GetLabels()[swarmv1.LabelStack]] = true
	}
	delete(stacks, "")
	return slices.Sorted(maps.Keys(stacks))
}
