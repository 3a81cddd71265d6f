package issuer

import (
	"fmt"
	"slices"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

var (
	signer = issuerInfo{subject: []byte("subject"), publicKey: []byte("new key")}
	began  = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
)

// seen returns a node that has reported its certificate.
func seen(id, key string, up swarmv1.NodeStatus_State, certificate swarmv1.IssuanceStatus_State) *swarmv1.Node {
	return &swarmv1.Node{
		Id: id, Status: &swarmv1.NodeStatus{State: up},
		Certificate: &swarmv1.Certificate{Status: &swarmv1.IssuanceStatus{State: certificate}},
		Description: &swarmv1.NodeDescription{TlsInfo: &swarmv1.NodeTLSInfo{CertIssuerSubject: []byte("subject"), CertIssuerPublicKey: []byte(key)}},
	}
}

func TestScan_selectsReadyNodesWithoutANewCertificate(t *testing.T) {
	const up, down, unheard = swarmv1.NodeStatus_READY, swarmv1.NodeStatus_DOWN, swarmv1.NodeStatus_UNKNOWN
	const issued, rotate = swarmv1.IssuanceStatus_ISSUED, swarmv1.IssuanceStatus_ROTATE
	for name, row := range map[string]struct {
		node    *swarmv1.Node
		ask     bool
		waiting int
		behind  int
	}{
		"has followed":               {seen("n", "new key", up, issued), false, 0, 0},
		"has not":                    {seen("n", "old key", up, issued), true, 1, 0},
		"was told to":                {seen("n", "old key", up, rotate), false, 1, 0},
		"is down":                    {seen("n", "old key", down, issued), false, 0, 1},
		"not heard by a new leader":  {seen("n", "old key", unheard, issued), true, 1, 0},
		"never came":                 {&swarmv1.Node{Id: "n"}, false, 0, 0},
		"could not renew last time":  {seen("n", "old key", up, swarmv1.IssuanceStatus_FAILED), true, 1, 0},
		"is down, and told to renew": {seen("n", "old key", down, rotate), false, 0, 1},
	} {
		var r rotation
		p := r.scan(slices.Values([]*swarmv1.Node{row.node}), signer, began)
		if (len(p.ask) == 1) != row.ask || p.waiting != row.waiting || p.behind != row.behind {
			t.Errorf("a node that %s: got %+v", name, p)
		}
	}
}

func TestScan_limitsConcurrentRenewals(t *testing.T) {
	var nodes []*swarmv1.Node
	for i := range 3 * maxRenewals {
		nodes = append(nodes, seen(fmt.Sprint(i), "old key", swarmv1.NodeStatus_READY, swarmv1.IssuanceStatus_ISSUED))
	}
	var r rotation
	ask := func(now time.Time) []*swarmv1.Node {
		p := r.scan(slices.Values(nodes), signer, now)
		for _, node := range p.ask {
			r.asked[node.GetId()] = attempt{at: now, times: r.asked[node.GetId()].times + 1}
		}
		return p.ask
	}
	if n := len(ask(began)); n != maxRenewals {
		t.Fatalf("first scan: got %d nodes to renew, want %d", n, maxRenewals)
	}
	if n := len(ask(began)); n != 0 {
		t.Errorf("second scan without any response: got %d nodes to renew, want 0", n)
	}
	for i := range 7 {
		nodes[i] = seen(fmt.Sprint(i), "new key", swarmv1.NodeStatus_READY, swarmv1.IssuanceStatus_ISSUED)
	}
	if n := len(ask(began.Add(time.Second))); n != 7 {
		t.Errorf("scan after 7 renewals: got %d nodes to renew, want 7", n)
	}
	// Nodes that don't respond don't delay the others, and are asked again later.
	if asked := ask(began.Add(renewTimeout)); len(asked) != maxRenewals-7 || asked[0].GetId() == "7" {
		t.Errorf("scan after the timeout: got %d nodes to renew, want %d others", len(asked), maxRenewals-7)
	}
	if asked := ask(began.Add(2 * renewTimeout)); len(asked) == 0 || asked[0].GetId() != "7" {
		t.Errorf("scan after two timeouts: got %d nodes to renew, want node 7 first", len(asked))
	}
}

func TestScan_waitsForAWorkerOnlySoLong(t *testing.T) {
	for _, role := range []swarmv1.NodeRole{swarmv1.NodeRole_WORKER, swarmv1.NodeRole_MANAGER} {
		complete := role == swarmv1.NodeRole_WORKER
		var r rotation
		scan := func(key string, after time.Duration) progress {
			node := seen("n", key, swarmv1.NodeStatus_READY, swarmv1.IssuanceStatus_ROTATE)
			node.Role = role
			return r.scan(slices.Values([]*swarmv1.Node{node}), signer, began.Add(after))
		}
		scan("old key", 0)
		scan("new key", time.Second) // a report that it takes back does not start the time again
		if p := scan("old key", workerTimeout-time.Second); p.complete() {
			t.Errorf("a %v is not waited for: %+v", role, p)
		}
		if p := scan("old key", workerTimeout); p.complete() != complete {
			t.Errorf("a %v after the timeout: got %+v", role, p)
		}
	}
}
