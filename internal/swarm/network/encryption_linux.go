package network

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/vishvananda/netns"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/skep/skep/internal/swarm/network/driver"
	"github.com/skep/skep/internal/swarm/network/networkclient"
	"github.com/skep/skep/internal/swarm/network/wireguard"
)

// wireguardInterface is the WireGuard interface for encrypted traffic between nodes.
const wireguardInterface = "skep-wire"

// encryption manages the WireGuard interface and the key of this node. The interface is
// created with the first encrypted network.
type encryption struct {
	path string // of the key file

	mu  sync.Mutex // guards all below
	key wgtypes.Key
	// otherKey is the next key before a rotation, or the previous one after it; zero for none.
	otherKey wgtypes.Key
	link     *wireguard.Link
	held     io.Closer        // see wireguard.Hold; nil without it
	peers    []wireguard.Peer // the last ones that were set
	// port is the UDP port of WireGuard, vxlanPort that of VXLAN inside the tunnel.
	port, vxlanPort uint16
}

func (s *encryption) setPort(port, inner uint16) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.port == port {
		return
	}
	s.port, s.vxlanPort = port, inner
	if s.link != nil { // it is created again with the next setPeers
		_ = s.link.Close()
		s.link = nil
	}
}

// publicKeys returns the keys with which other nodes encrypt traffic to this one, in base64.
func (s *encryption) publicKeys() (now, other string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.otherKey != (wgtypes.Key{}) {
		other = s.otherKey.PublicKey().String()
	}
	return s.key.PublicKey().String(), other
}

// open creates the interface if it is missing. It returns an error if this node cannot
// encrypt.
func (s *encryption) open() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.openLocked()
}

func (s *encryption) openLocked() error {
	if s.link != nil {
		return nil
	}
	here, err := netns.GetFromPath("/proc/thread-self/ns/net") // netns.Get needs a locked thread
	if err != nil {
		return err
	}
	defer here.Close()
	// The guard comes first: unencrypted packets must never be accepted as encrypted ones.
	if err := wireguard.Guard(here, wireguardInterface, s.vxlanPort); err != nil {
		return err
	}
	s.releaseHeld()
	// On older kernels this fails, and a flush leaves a gap until repairGuard.
	s.held, _ = wireguard.Hold(here, wireguardInterface, s.vxlanPort)
	link, err := wireguard.Open(here, wireguard.Config{Name: wireguardInterface, Port: s.port, Key: s.key})
	if err != nil {
		return err
	}
	s.link = link
	return nil
}

// releaseHeld removes the copy of the guard. s.mu is held.
func (s *encryption) releaseHeld() {
	if s.held != nil {
		_ = s.held.Close()
		s.held = nil
	}
}

func (s *encryption) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.releaseHeld()
	if s.link != nil {
		_ = s.link.Close()
		s.link = nil
	}
}

// setPeers sets the nodes with which this one exchanges encrypted traffic. All nodes use the
// same port.
func (s *encryption) setPeers(peers []wireguard.Peer) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range peers {
		peers[i].Endpoint = netip.AddrPortFrom(peers[i].Endpoint.Addr(), s.port)
	}
	s.peers = peers
	return s.setPeersLocked()
}

// repairInterval limits how long tunnels stay broken after another program has changed the
// interface.
const repairInterval = 15 * time.Second

// repair restores the interface if another program has changed or removed it.
func (s *encryption) repair() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.link == nil {
		return nil
	}
	return s.setPeersLocked()
}

// repairGuard restores the rules that drop unencrypted packets, and reports whether they were damaged.
func (s *encryption) repairGuard() (damaged bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.link == nil {
		return false, nil
	}
	here, err := netns.GetFromPath("/proc/thread-self/ns/net") // netns.Get needs a locked thread
	if err != nil {
		return false, err
	}
	defer here.Close()
	if guarded, err := wireguard.Guarded(here); guarded || err != nil {
		return false, err
	}
	return true, wireguard.Guard(here, wireguardInterface, s.vxlanPort)
}

// remove removes the interface and the rules. No VXLAN of an encrypted network may be left.
func (s *encryption) remove() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	here, err := netns.GetFromPath("/proc/thread-self/ns/net") // netns.Get needs a locked thread
	if err != nil {
		return err
	}
	defer here.Close()
	if s.link != nil {
		err = s.link.Remove()
	}
	s.link, s.peers = nil, nil
	s.releaseHeld()
	return errors.Join(err, wireguard.Unguard(here))
}

func (s *encryption) setPeersLocked() error {
	peers := s.peers
	if s.link == nil && len(peers) == 0 {
		return nil
	}
	for again := false; ; again = true {
		if err := s.openLocked(); err != nil {
			return err
		}
		err := s.link.SetPeers(peers)
		if again || !errors.Is(err, wireguard.ErrGone) {
			return err
		}
		_ = s.link.Close()
		s.link = nil
	}
}

// isEncrypted reports whether a network's traffic between nodes is encrypted.
func isEncrypted(n *networkclient.Network) bool {
	_, yes := n.Settings.GetOptions()[driver.OptionSealed]
	return yes
}

// encryptionPeers returns the nodes that share an encrypted network with this one.
func (p *DataPlane) encryptionPeers(s networkclient.State) []wireguard.Peer {
	all := map[string]wireguard.Peer{}
	for _, n := range s {
		if !isEncrypted(n) {
			continue
		}
		for id, h := range n.Hosts {
			end, ok := netip.AddrFromSlice(h.GetTunnel())
			if !ok || id == p.node {
				continue
			}
			for _, text := range [][]byte{h.GetKey(), h.GetOtherKey()} {
				if key, err := wgtypes.NewKey(text); err == nil {
					all[key.String()] = wireguard.Peer{Key: key, Endpoint: netip.AddrPortFrom(end, 0)}
				}
			}
		}
	}
	peers := make([]wireguard.Peer, 0, len(all))
	for _, key := range slices.Sorted(maps.Keys(all)) {
		peers = append(peers, all[key])
	}
	return peers
}

// Keys returns the public keys with which other nodes encrypt traffic to this one, in base64:
// the current one, and the next or previous one, or "".
func (p *DataPlane) Keys() (now, other string) { return p.encryption.publicKeys() }

// checkEncryption returns an error if this node cannot join encrypted networks.
func (p *DataPlane) checkEncryption() error {
	if err := p.encryption.open(); err != nil {
		return fmt.Errorf("the network is encrypted, and this node does not support that: %w", err)
	}
	return nil
}
