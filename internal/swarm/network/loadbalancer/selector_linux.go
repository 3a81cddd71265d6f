package loadbalancer

import (
	"encoding/binary"
	"strconv"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// firstRegister is the first of the kernel's 16 registers of 4 bytes. Keys and values occupy
// as many as they need from here on.
const firstRegister = unix.NFT_REG32_00

// selectorRules builds the rules around the sets of a selector.
type selectorRules struct {
	selector
	key   []nftables.SetDatatype
	value []nftables.SetDatatype
	// load loads the packet's key into the registers, from firstRegister on.
	load []expr.Any
	// redirect sends the packet to the backend in the registers.
	redirect []expr.Any
	// refuse is the chain for keys without a backend. It is required if there can be such
	// keys.
	refuse string

	declared map[int]bool // sizes whose chain exists
}

// declare declares the sets, and the chain for size 1, which is the fallback of all larger
// ones.
func (w *selectorRules) declare(t *table) error {
	w.declared = map[int]bool{}
	t.selectors[w.sizes()] = w
	slotKey := append(w.key[:len(w.key):len(w.key)], nftables.TypeMark)
	if err := t.addSet(w.sizes(), w.key, nftables.TypeVerdict); err != nil {
		return err
	}
	if err := t.addSet(w.slots(), slotKey, w.value...); err != nil {
		return err
	}
	w.jump(t, 1)
	return nil
}

// addLookup adds the rule that sends packets with a known key to their chain.
func (w *selectorRules) addLookup(t *table, from *nftables.Chain) {
	jump := &expr.Lookup{SourceRegister: firstRegister, DestRegister: unix.NFT_REG_VERDICT, IsDestRegSet: true, SetName: w.sizes()}
	t.addRule(from, w.load, []expr.Any{jump})
}

// jump returns the jump to the chain that draws one of size slots, and creates the chain if it
// is missing.
func (w *selectorRules) jump(t *table, size int) *expr.Verdict {
	to := &expr.Verdict{Kind: expr.VerdictGoto, Chain: w.chain(size)}
	if w.declared[size] {
		return to
	}
	w.declared[size] = true
	chain := t.addChain(w.chain(size))
	if size > 0 {
		slot := w.slotRegister()
		draw := &expr.Numgen{Register: slot, Modulus: uint32(size), Type: unix.NFT_NG_RANDOM}
		t.addRule(chain, w.load, []expr.Any{draw}, w.find(w.slots()), w.redirect)
	}
	// Another change may remove the slot after the size was looked up. But the first slot
	// exists as long as there is any backend.
	if size > 1 {
		t.addRule(chain, jump(expr.VerdictGoto, w.chain(1)))
	} else if w.refuse != "" {
		t.addRule(chain, jump(expr.VerdictGoto, w.refuse))
	}
	return to
}

// size returns the size for which jump was called. The kernel encodes a jump as two
// attributes, of which the second is the chain's name.
func (w *selectorRules) size(verdict []byte) int {
	const name = 8 + 4
	if len(verdict) < name {
		return 0
	}
	size, _ := strconv.Atoi(strings.TrimPrefix(strings.TrimRight(string(verdict[name:]), "\x00"), string(w.selector)+"-"))
	return size
}

// find replaces the key in the registers by its value in a map.
func (w *selectorRules) find(set string) []expr.Any {
	return []expr.Any{&expr.Lookup{SourceRegister: firstRegister, DestRegister: firstRegister, IsDestRegSet: true, SetName: set}}
}

func (w *selectorRules) slotRegister() uint32 {
	return firstRegister + nftables.MustConcatSetType(w.key...).Bytes/4
}

func jump(kind expr.VerdictKind, chain string) []expr.Any {
	return []expr.Any{&expr.Verdict{Kind: kind, Chain: chain}}
}

// loadDestination reads the packet's destination address.
func loadDestination(family nftables.TableFamily, register uint32) expr.Any {
	load := &expr.Payload{DestRegister: register, Base: expr.PayloadBaseNetworkHeader, Offset: 16, Len: 4}
	if family == nftables.TableFamilyIPv6 {
		load.Offset, load.Len = 24, 16
	}
	return load
}

func addrType(family nftables.TableFamily) nftables.SetDatatype {
	if family == nftables.TableFamilyIPv6 {
		return nftables.TypeIP6Addr
	}
	return nftables.TypeIPAddr
}

// equals matches if the register holds the data after load.
func equals(load expr.Any, register uint32, data []byte) []expr.Any {
	return []expr.Any{load, &expr.Cmp{Op: expr.CmpOpEq, Register: register, Data: data}}
}

func isProtocol(number byte) []expr.Any {
	return equals(&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: firstRegister}, firstRegister, []byte{number})
}

func uint32Bytes(n uint32) []byte { return binary.NativeEndian.AppendUint32(nil, n) }

// loadPort reads the destination port, which tcp, udp and sctp have in the same
// place.
func loadPort(register uint32) expr.Any {
	return &expr.Payload{DestRegister: register, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2}
}
