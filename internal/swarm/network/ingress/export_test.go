package ingress

import "net"

// ListenAddr returns the address on which a port is open; nil if it is closed. Port number 0
// means any free port.
func (i *Ingress) ListenAddr(at Port) net.Addr {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.ports[at] == nil {
		return nil
	}
	for _, l := range i.ports[at].listeners {
		switch l := l.(type) {
		case net.Listener:
			return l.Addr()
		case *udpPort:
			return l.LocalAddr()
		}
	}
	return nil
}

// Flows returns the number of UDP clients that have a socket.
func (i *Ingress) Flows() int {
	i.flows.mu.Lock()
	defer i.flows.mu.Unlock()
	return len(i.flows.byClient)
}
