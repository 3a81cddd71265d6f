package ingress

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/skep/skep/internal/swarm/model/extension"
)

const (
	// restartTime is how long this process opens no socket where another program has listened. Such a socket would
	// keep that program from starting again. The kernel's forwarding does not, so that begins at once.
	restartTime = 30 * time.Second
	// bootTime replaces restartTime when this process starts: the machine's programs may start after it.
	bootTime = 2 * time.Minute
)

// conflict is a published port on which another program listens, or has listened a moment ago. It outlives the
// port's tasks.
type conflict struct {
	listening addresses // where the program listens now
	// reserved has the addresses at which this process opens no socket, and until when.
	reserved map[netip.Addr]time.Time
	// service and bound are those of the port's last task; see routing.
	service string
	bound   []netip.Addr
}

// addresses are those of a program's sockets on one port.
type addresses []netip.Addr

// covers reports whether the program has an address. One that listens on all addresses of a family has both
// families: the machine's name must not lead to the program or to the service by chance.
func (all addresses) covers(a netip.Addr) bool {
	return slices.ContainsFunc(all, netip.Addr.IsUnspecified) || slices.Contains(all, a)
}

// overlaps reports whether the program has one of the addresses of a port; nil means all.
func (all addresses) overlaps(bound []netip.Addr) bool {
	return bound == nil && len(all) > 0 || slices.ContainsFunc(bound, all.covers)
}

// external returns the addresses that other machines can reach.
func (all addresses) external() addresses {
	return slices.DeleteFunc(slices.Clone(all), netip.Addr.IsLoopback)
}

// remainder returns the addresses of a port that the program leaves to the service; nil means all. local are the
// machine's. Its loopback addresses count as one, because localhost may mean any of them.
func (all addresses) remainder(bound, local []netip.Addr) []netip.Addr {
	if !all.overlaps(bound) {
		return bound
	}
	if bound == nil {
		bound = local
		if slices.ContainsFunc(all, netip.Addr.IsLoopback) {
			bound = addresses(local).external()
		}
	}
	return slices.DeleteFunc(append([]netip.Addr{}, bound...), all.covers)
}

// outcome returns what the program means for a port, and false if the two share no address of the machine.
func (all addresses) outcome(bound, local []netip.Addr) (extension.PortOutcome, bool) {
	if bound != nil {
		isAbsent := func(a netip.Addr) bool { return !a.IsLoopback() && !slices.Contains(local, a) }
		bound = slices.DeleteFunc(slices.Clone(bound), isAbsent)
	}
	if len(all.remainder(bound, local)) > 0 {
		return extension.PortShared, all.overlaps(bound)
	}
	return extension.PortOfProgram, all.overlaps(bound)
}

// observe records where the program listens now.
func (c *conflict) observe(listening addresses, now time.Time) {
	c.listening = listening
	for _, a := range listening {
		c.reserved[a] = now.Add(restartTime)
	}
	maps.DeleteFunc(c.reserved, func(_ netip.Addr, until time.Time) bool { return !now.Before(until) })
}

// held returns the reserved addresses, sorted. c may be nil.
func (c *conflict) held() addresses {
	if c == nil {
		return nil
	}
	return slices.SortedFunc(maps.Keys(c.reserved), netip.Addr.Compare)
}

// Release opens a port without waiting for its last user, which was a task with that port in host mode.
func (i *Ingress) Release(at Port) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if c := i.conflicts[at]; c != nil {
		clear(c.reserved)
		i.recheck()
	}
}

// recheck examines the machine again, and updates the ports that it has kept from opening. i.mu is held here and
// in the functions below.
func (i *Ingress) recheck() {
	i.machine = nil
	for at, c := range i.conflicts {
		c.observe(i.examine().listening(at), time.Now())
		if len(c.reserved) == 0 || i.isWithdrawn(at) {
			delete(i.conflicts, at)
		}
		if p := i.ports[at]; p != nil {
			i.updatePort(p)
		}
	}
	for _, p := range i.ports {
		if p.openErr != nil {
			i.updatePort(p)
		}
	}
}

// isWithdrawn reports whether a port is known to be no longer published.
func (i *Ingress) isWithdrawn(at Port) bool {
	return i.ports[at] == nil && i.publishers != nil && i.publishers[at] == ""
}

// findConflict records the program that has kept a port from opening, if there is one.
func (i *Ingress) findConflict(at Port) {
	i.machine = nil
	listening := i.examine().listening(at)
	if len(listening) == 0 {
		return
	}
	if i.conflicts[at] == nil {
		i.conflicts[at] = &conflict{reserved: map[netip.Addr]time.Time{}}
	}
	i.conflicts[at].observe(listening, time.Now())
}

// freeSockets returns where a port can listen without being in another program's way.
func (i *Ingress) freeSockets(at Port, bound []netip.Addr) []socket {
	held, inside := i.conflicts[at].held(), i.inside.Load()
	if len(held) == 0 {
		return sockets(bound, inside)
	}
	return slices.DeleteFunc(sockets(held.remainder(bound, i.examine().local), inside), func(s socket) bool {
		isDuplicate := inside != nil && s == socket{addr: inside.Addr}
		return isDuplicate || held.covers(s.addr)
	})
}

// forwardedAddresses returns the addresses at which the kernel may forward a port of a service; nil means all.
func (i *Ingress) forwardedAddresses(at Port, service string, bound []netip.Addr) []netip.Addr {
	c := i.conflicts[at]
	if c == nil || i.isKept(at, service) {
		return bound
	}
	return c.listening.external().remainder(bound, i.examine().local)
}

// inherit lets a service keep a port that the previous process has forwarded at an address of another program.
// Clients rely on that, and neither a restart nor an upgrade may send them elsewhere.
func (i *Ingress) inherit(at Port, service string) {
	bound, wasForwarded := i.inherited[at]
	delete(i.inherited, at)
	if wasForwarded && i.conflicts[at].held().external().overlaps(bound) {
		i.kept[at] = service
	}
}

func (i *Ingress) isKept(at Port, service string) bool { return service != "" && i.kept[at] == service }
