package ingress

import (
	"net"
	"sync"
	"time"
)

// maxFlows is the default of Config.MaxFlows. Each flow takes a file, and one of the 28,232 ephemeral ports that Linux
// has by default for all programs of the machine.
const maxFlows = 16 << 10

// flow is the exchange of datagrams between a client and a task.
type flow struct {
	to     target
	server *net.UDPConn
	last   time.Time // time of the last datagram in either direction
}

// flowTable has the flows of all UDP ports.
type flowTable struct {
	limit int

	mu       sync.Mutex // guards byClient, and the field last of its flows
	byClient map[client]*flow
}

// defaultFlowLimit allows a quarter of the files that the process may open.
func defaultFlowLimit() int { return int(min(maxFlows, fileLimit()/4)) }

// add stores a flow. If the table is full, it drops one that has been idle for long. t.mu is held.
func (t *flowTable) add(c client, f *flow) {
	if len(t.byClient) >= t.limit {
		t.dropLeastRecentlyUsed()
	}
	t.byClient[c] = f
}

// drop ends a flow. t.mu is held.
func (t *flowTable) drop(c client, f *flow) {
	_ = f.server.Close()
	if t.byClient[c] == f {
		delete(t.byClient, c)
	}
}

// dropLeastRecentlyUsed drops the flow that has been idle for longest among a few. t.mu is held.
func (t *flowTable) dropLeastRecentlyUsed() {
	var oldest client
	var idlest *flow
	looked := 0
	for c, f := range t.byClient {
		if idlest == nil || f.last.Before(idlest.last) {
			oldest, idlest = c, f
		}
		if looked++; looked == 8 {
			break
		}
	}
	t.drop(oldest, idlest)
}

// dropAllOf ends the flows of a port.
func (t *flowTable) dropAllOf(port *udpPort) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for c, f := range t.byClient {
		if c.port == port {
			t.drop(c, f)
		}
	}
}
