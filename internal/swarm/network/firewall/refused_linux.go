package firewall

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"

	"github.com/skep/skep/internal/swarm/network/loadbalancer"
)

// engineTable is where an engine with --firewall-backend=nftables has its rules.
const engineTable = "docker-bridges"

// ErrRefused is what Refused returns if the engine drops connections to published ports.
var ErrRefused = fmt.Errorf("the engine's nftables rules drop connections to published ports: start the engine with --bridge-accept-fwmark=%#x/%#[1]x", loadbalancer.MarkPublished)

// chainPrefix begins the names of the engine's chains for what is sent to one of its bridges.
const chainPrefix = "filter-forward-in__"

// Refused returns ErrRefused if the engine uses nftables, and makes no exception for
// connections to published ports.
func Refused() error {
	chains, conn, err := engineChains()
	if err != nil || len(chains) == 0 {
		return err
	}
	// All of them accept the same mark, except those of internal networks. While the engine
	// starts, they may be empty.
	refused := false
	for _, c := range chains {
		rules, err := conn.GetRules(c.Table, c)
		if err != nil {
			return fmt.Errorf("list the rules of the nftables chain %s: %w", c.Name, err)
		}
		for _, r := range rules {
			if accepts(r.Exprs, loadbalancer.MarkPublished) {
				return nil
			}
			refused = refused || slices.ContainsFunc(r.Exprs, drops)
		}
	}
	if refused {
		return ErrRefused
	}
	return nil
}

func drops(e expr.Any) bool {
	verdict, ok := e.(*expr.Verdict)
	return ok && verdict.Kind == expr.VerdictDrop
}

// engineChains returns the chains by which the engine filters what is sent to its bridges.
// There are none if it uses iptables.
func engineChains() ([]*nftables.Chain, *nftables.Conn, error) {
	conn, err := nftables.New()
	if err != nil {
		return nil, nil, fmt.Errorf("connect to nftables: %w", err)
	}
	chains, err := conn.ListChainsOfTableFamily(nftables.TableFamilyIPv4)
	if err != nil {
		return nil, nil, fmt.Errorf("list nftables chains: %w", err)
	}
	return slices.DeleteFunc(chains, func(c *nftables.Chain) bool {
		return c.Table.Name != engineTable || !strings.HasPrefix(c.Name, chainPrefix)
	}), conn, nil
}

// accepts reports whether a rule compares the packet's mark, and accepts this one.
func accepts(rule []expr.Any, mark uint32) bool {
	compared := false
	for _, e := range rule {
		switch e := e.(type) {
		case *expr.Meta:
			if e.Key != expr.MetaKeyMARK {
				return false
			}
		case *expr.Bitwise:
			mark = mark&binaryutil.NativeEndian.Uint32(e.Mask) ^ binaryutil.NativeEndian.Uint32(e.Xor)
		case *expr.Cmp:
			if e.Op != expr.CmpOpEq || !bytes.Equal(e.Data, binaryutil.NativeEndian.PutUint32(mark)) {
				return false
			}
			compared = true
		case *expr.Verdict:
			return compared && e.Kind == expr.VerdictAccept
		}
	}
	return false
}
