package loadbalancer

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/google/nftables"
	"github.com/mdlayher/netlink"
	"github.com/ti-mo/conntrack"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/skep/skep/internal/swarm/network/nftrules"
)

// A whole transaction must fit into the socket's buffer.
const socketBuffer = 2 << 20

// tables holds skep's tables in one network namespace, one per address family.
type tables struct {
	ns int // a duplicate, so that the caller may close its handle
	// declare declares all sets, chains and rules of a table.
	declare func(*table) error

	// conn is nil after a failed change, when the tables' content is unknown: they must be
	// read again then.
	conn *nftables.Conn
	v4   *table
	v6   *table // nil until there is an IPv6 element
	// flows is nil until it is needed. It stays open: after a change of the tables, closing it takes 15 ms.
	flows *conntrack.Conn
}

// edits are changes by address family.
type edits struct{ v4, v6 []edit }

func (e *edits) add(is6 bool, old, now []element) {
	gone, added := difference(old, now)
	switch {
	case len(gone)+len(added) == 0:
	case is6:
		e.v6 = append(e.v6, edit{gone, added})
	default:
		e.v4 = append(e.v4, edit{gone, added})
	}
}

func newTables(ns netns.NsHandle, lay func(*table) error) (tables, error) {
	// The library treats the descriptor 0 as "no namespace", so use a higher one.
	own, err := unix.FcntlInt(uintptr(ns), unix.F_DUPFD_CLOEXEC, 3)
	if err != nil {
		return tables{}, fmt.Errorf("keep the network namespace open: %w", err)
	}
	return tables{ns: own, declare: lay}, nil
}

// content is the owner's record of what the tables contain.
type content interface {
	// forget empties the record.
	forget()
	// adopt adds the elements that were found in a table.
	adopt(found []element, is6 bool)
	// elements returns the elements that a table has by the record.
	elements(is6 bool) []element
}

// open connects to nftables, creates missing tables, and reads them into c. It does nothing if the tables are open.
func (ts *tables) open(c content) error {
	if ts.conn != nil {
		return nil
	}
	if ts.ns < 0 {
		return os.ErrClosed
	}
	conn, err := nftables.New(nftables.AsLasting(), nftables.WithNetNSFd(ts.ns), nftables.WithSockOptions(
		func(c *netlink.Conn) error { return c.SetWriteBuffer(socketBuffer) },
		func(c *netlink.Conn) error { return c.SetReadBuffer(socketBuffer) },
	))
	if err != nil {
		return fmt.Errorf("connect to nftables: %w", err)
	}
	ts.conn = conn
	c.forget()
	if err := ts.openBoth(c); err != nil {
		ts.reset()
		return err
	}
	return nil
}

func (ts *tables) openBoth(c content) (err error) {
	ts.v4, err = ts.takeOver(nftables.TableFamilyIPv4, c)
	if err != nil {
		return err
	}
	// A NAT table for IPv6 enables connection tracking for IPv6, which costs time. So it
	// exists only if there are IPv6 services.
	left, err := hasTable(ts.conn, nftables.TableFamilyIPv6)
	if err != nil || !left {
		return err
	}
	ts.v6, err = ts.takeOver(nftables.TableFamilyIPv6, c)
	return err
}

// takeOver opens a table and reads it into c. It deletes the elements that c does not explain, such as the slots of a
// key that another program has removed, because they would conflict with later changes.
func (ts *tables) takeOver(family nftables.TableFamily, c content) (*table, error) {
	t, found, err := openTable(ts.conn, family, ts.declare)
	if err != nil {
		return nil, err
	}
	is6 := family == nftables.TableFamilyIPv6
	c.adopt(found, is6)
	stray, _ := difference(found, c.elements(is6))
	var removals []edit
	for some := range slices.Chunk(stray, elementsPerMessage) {
		removals = append(removals, edit{gone: some})
	}
	return t, t.send(removals)
}

func (ts *tables) send(e edits) error {
	err := ts.v4.send(e.v4)
	if err == nil && len(e.v6) > 0 && ts.v6 == nil {
		ts.v6, _, err = openTable(ts.conn, nftables.TableFamilyIPv6, ts.declare)
	}
	if err == nil && len(e.v6) > 0 {
		err = ts.v6.send(e.v6)
	}
	if err != nil {
		ts.reset()
	}
	return err
}

func (ts *tables) remove() error {
	defer ts.reset()
	for _, t := range []*table{ts.v4, ts.v6} {
		if t != nil {
			ts.conn.DelTable(t.nft)
		}
	}
	if err := ts.conn.Flush(); err != nil {
		return fmt.Errorf("remove nftables table %s: %w", tableName, err)
	}
	return nil
}

// damaged reports whether the kernel's rules differ from those that this process has added.
func (ts *tables) damaged() (bool, error) {
	for _, t := range []*table{ts.v4, ts.v6} {
		if t == nil {
			continue
		}
		found, err := nftrules.Count(ts.ns, t.nft)
		if err != nil {
			return false, err
		}
		for chain, count := range t.rules { // an earlier process may have left other chains
			if found[chain] != count {
				return true, nil
			}
		}
	}
	return false, nil
}

// differFrom reports whether the kernel's elements differ from those of c.
func (ts *tables) differFrom(c content) (bool, error) {
	for _, t := range []*table{ts.v4, ts.v6} {
		if t == nil {
			continue
		}
		found, err := t.read()
		if err != nil {
			return false, err
		}
		if extra, missing := difference(found, c.elements(t == ts.v6)); len(extra)+len(missing) > 0 {
			return true, nil
		}
	}
	return false, nil
}

// reset closes the connection and drops the cached state. The kernel's tables stay in place.
func (ts *tables) reset() {
	if ts.conn != nil {
		ts.conn.CloseLasting()
	}
	ts.conn, ts.v4, ts.v6 = nil, nil, nil
}

func (ts *tables) close() error {
	ts.reset()
	ts.closeFlows()
	if ts.ns < 0 {
		return nil
	}
	ns := ts.ns
	ts.ns = -1
	return unix.Close(ns)
}

func hasTable(conn *nftables.Conn, family nftables.TableFamily) (bool, error) {
	all, err := conn.ListTablesOfFamily(family)
	if errors.Is(err, unix.EAFNOSUPPORT) || errors.Is(err, unix.EOPNOTSUPP) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("list nftables tables: %w", err)
	}
	for _, t := range all {
		if t.Name == tableName {
			return true, nil
		}
	}
	return false, nil
}
