package wireguard

import (
	"bytes"
	"net"
	"net/netip"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// endpoints holds the peers of an interface, with the remote address of each tunnel.
type endpoints map[wgtypes.Key]netip.AddrPort

// difference returns the changes that turn the current peers of an interface into the wanted
// ones. Unchanged peers are not included, so their sessions stay open.
func difference(has, want endpoints) []wgtypes.PeerConfig {
	var changes []wgtypes.PeerConfig
	for key := range has {
		if _, stays := want[key]; !stays {
			changes = append(changes, wgtypes.PeerConfig{PublicKey: key, Remove: true, UpdateOnly: true})
		}
	}
	for key, endpoint := range want {
		before, known := has[key]
		if known && before == endpoint {
			continue
		}
		change := wgtypes.PeerConfig{PublicKey: key, UpdateOnly: known, Endpoint: net.UDPAddrFromAddrPort(endpoint)}
		if !known {
			change.ReplaceAllowedIPs = true
			change.AllowedIPs = []net.IPNet{{IP: AddressOf(key).AsSlice(), Mask: net.CIDRMask(128, 128)}}
		}
		changes = append(changes, change)
	}
	return changes
}

// handshakeDelay is longer than a packet takes between any two nodes, also busy ones, and
// short enough for interactive use.
const handshakeDelay = 500 * time.Millisecond

// handshakes returns the changes that make WireGuard start sessions with new peers. Otherwise,
// a peer that tried to connect before this node knew it would retry only after five seconds.
// If both ends start at the same moment, both attempts fail, so the one with the greater key
// waits for handshakeDelay.
func handshakes(self wgtypes.Key, has, want endpoints) (now, later []wgtypes.PeerConfig) {
	for key := range want {
		if _, known := has[key]; known {
			continue
		}
		if bytes.Compare(self[:], key[:]) < 0 {
			now = append(now, handshake(key)...)
		} else {
			later = append(later, handshake(key)...)
		}
	}
	return now, later
}

// handshake enables keepalives, at which WireGuard sends the first one at once, and disables
// them again, because an idle tunnel should send nothing.
func handshake(key wgtypes.Key) []wgtypes.PeerConfig {
	on, off := time.Minute, time.Duration(0)
	return []wgtypes.PeerConfig{
		{PublicKey: key, UpdateOnly: true, PersistentKeepaliveInterval: &on},
		{PublicKey: key, UpdateOnly: true, PersistentKeepaliveInterval: &off},
	}
}
