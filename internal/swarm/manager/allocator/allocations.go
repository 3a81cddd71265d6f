package allocator

import (
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/allocator/idset"
	"github.com/skep/skep/internal/swarm/manager/allocator/ipam"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// VXLAN IDs below firstVNI are reserved for manually created networks.
const firstVNI, lastVNI = 4096, 1<<24 - 1

// Ports that users don't choose are allocated from this range.
const firstPort, lastPort = 30000, 32767

// allocations records which resources are in use. It has no goroutines and no clock.
type allocations struct {
	space    *ipam.Space
	vnis     *idset.Set
	ports    map[swarmv1.PortConfig_Protocol]*idset.Set
	networks map[string]*network                   // with subnets, by ID
	ingress  *network                              // the ingress network; nil if there is none
	services map[string]*service                   // with an endpoint, by ID
	nodes    map[string]map[string]*nodeAttachment // by node ID and network ID
	leases   map[string]*lease                     // by task ID
	failures map[string]error                      // why the allocation for an object failed, by its ID
	// Unused attachments of nodes, the longest unused first. Some may be in use again.
	idle       []idleAttachment
	ownSubnets func() []netip.Prefix // see Config.Subnets
	// stale is set when the store still has resources that were released here.
	stale atomic.Bool
}

// network has the resources of one network, and the pools of its addresses.
type network struct {
	id, name string
	ingress  bool
	// As in the stored network, or to be stored in it.
	driver  *swarmv1.Driver
	ipam    *swarmv1.IPAMOptions
	subnets []netip.Prefix
	vnis    []uint64
	v4      []*ipam.Pool
	v6      []*ipam.Pool
	// Addresses of tasks on skep's nodes, if the network was made for engines: see moving.go.
	skep []*ipam.Pool
	// Number of users of each virtual address: the service, and its tasks while they run, even if
	// the service is deleted.
	virtual map[netip.Addr]int
}

// address is an allocated address.
type address struct {
	in *network
	netip.Addr
}

// service has the resources of one service.
type service struct {
	ports   []port
	virtual []address
	// The version of the service for which they are known to be complete.
	checked *swarmv1.Service
}

type port struct {
	protocol swarmv1.PortConfig_Protocol
	number   uint32
}

// nodeAttachment is a node's own address in a network, which it has while it runs tasks there. In
// the ingress network every node has one.
type nodeAttachment struct {
	address
	tasks int
	since time.Time // when the last task has ended
}

type idleAttachment struct {
	node, network string
	since         time.Time
}

// lease has the resources of one task.
type lease struct {
	attached []*network // those in which the task keeps an address of its node
	node     string
	own      []address
	virtual  []address // shared with the service
}

func newAllocations(pools []netip.Prefix, bits int) *allocations {
	al := &allocations{
		space:    ipam.NewSpace(pools, bits),
		vnis:     idset.New(firstVNI, lastVNI),
		ports:    map[swarmv1.PortConfig_Protocol]*idset.Set{},
		networks: map[string]*network{}, services: map[string]*service{},
		nodes: map[string]map[string]*nodeAttachment{}, leases: map[string]*lease{}, failures: map[string]error{},
	}
	for protocol := range swarmv1.PortConfig_Protocol_name {
		al.ports[swarmv1.PortConfig_Protocol(protocol)] = idset.New(firstPort, lastPort)
	}
	return al
}

// invalidateOnDiscard must be called before resources are released in tx whose owner is stored. If
// tx is discarded, the owner still has them, and the allocations must be loaded again. Allocating
// needs no such care: the resources are released when their owner is checked next.
func (al *allocations) invalidateOnDiscard(tx *store.Tx) {
	tx.OnDiscard(func() { al.stale.Store(true) })
}

// exhaustedError reports that a kind of resource is used up.
type exhaustedError string

func (s exhaustedError) Error() string { return string(s) }
func (exhaustedError) Unwrap() error   { return errdefs.ErrResourceExhausted }

// fullError is like exhaustedError, and keeps the cause that tasks show.
type fullError struct{ error }

func (e fullError) Unwrap() []error { return []error{e.error, errdefs.ErrResourceExhausted} }

// take allocates any address from the pools.
func (n *network) take(pools []*ipam.Pool) (address, error) {
	for _, p := range pools {
		if a, ok := p.Allocate(); ok {
			return address{n, a}, nil
		}
	}
	return address{}, fullError{extension.NetworkFullError(n.name, pools[0].Subnet().String())}
}

// hold allocates a specific address.
func (n *network) hold(a netip.Addr) bool {
	p := n.pool(a)
	return p != nil && p.Reserve(a)
}

func (n *network) pool(a netip.Addr) *ipam.Pool {
	for _, pools := range [][]*ipam.Pool{n.v4, n.v6, n.skep} {
		for _, p := range pools {
			if p.Subnet().Contains(a) {
				return p
			}
		}
	}
	return nil
}

func (a address) free() {
	if p := a.in.pool(a.Addr); p != nil {
		p.Free(a.Addr)
	}
}

// String returns the address with its subnet's prefix length, as in stored tasks, services and
// nodes.
func (a address) String() string {
	return netip.PrefixFrom(a.Addr, a.in.pool(a.Addr).Subnet().Bits()).String()
}

// retain adds a user of a virtual address, and release removes one. The last one frees it.
func (a address) retain() { a.in.virtual[a.Addr]++ }

func (a address) release() {
	if a.in.virtual[a.Addr]--; a.in.virtual[a.Addr] <= 0 {
		delete(a.in.virtual, a.Addr)
		a.free()
	}
}
