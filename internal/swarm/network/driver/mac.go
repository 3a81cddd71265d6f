package driver

import (
	"hash/fnv"
	"net"
	"net/netip"
)

// MAC is a hardware address.
type MAC [6]byte

func (m MAC) String() string { return net.HardwareAddr(m[:]).String() }

// MACOf derives a member's MAC address from its first IPv4 address, or else its first address,
// so that nodes need not exchange it.
func MACOf(addresses []netip.Addr) MAC {
	for _, a := range addresses {
		if a.Is4() {
			ip := a.As4()
			return MAC{0x02, 0x42, ip[0], ip[1], ip[2], ip[3]}
		}
	}
	if len(addresses) == 0 {
		return MAC{}
	}
	// The hash has 32 bits: in a network of a thousand members, two have the same address with
	// a probability of 1 in 10,000.
	hash := fnv.New32a()
	_, _ = hash.Write(addresses[0].AsSlice())
	sum := hash.Sum32()
	return MAC{0x02, 0x46, byte(sum >> 24), byte(sum >> 16), byte(sum >> 8), byte(sum)}
}
