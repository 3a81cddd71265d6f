package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/durable"
)

// phase is the progress of joining or leaving a swarm. It is written to disk before the step that it
// names begins.
type phase string

const (
	// founding is undone at the next start: no other node knows of the swarm.
	founding phase = "founding"
	// joining is continued at the next start.
	joining phase = "joining"
	member  phase = "member"
	// leaving is completed at the next start.
	leaving phase = "leaving"
)

// settings are the node's persistent configuration in its swarm. A node without settings is in no
// swarm.
type settings struct {
	Step phase `json:"step"`
	// Listen is the address where a manager serves, Advertise the one that other managers use, both
	// host:port. If the host in Advertise is unspecified, the other managers detect it.
	Listen    string `json:"listen_addr"`
	Advertise string `json:"advertise_addr"`
	// Follows means that Advertise was detected and not configured: it is updated when the machine's
	// address changes.
	Follows  bool   `json:"advertise_follows,omitempty"`
	DataPath string `json:"data_path_addr,omitempty"`
	// Local is this node's IP address, as shown in info.
	Local string `json:"local_addr,omitempty"`
	// Interfaces has the interface on which each address was last seen.
	Interfaces map[string]string `json:"interfaces,omitempty"`
	// Moved is set once the host in Advertise has changed: workers may still know only the former one.
	Moved bool `json:"moved,omitempty"`
	// ReplacedListen and ReplacedAdvertise are the addresses in the configuration that Node.Listen has
	// replaced. They are ignored until the configuration has others.
	ReplacedListen    string      `json:"replaced_listen_addr,omitempty"`
	ReplacedAdvertise string      `json:"replaced_advertise_addr,omitempty"`
	Join              *joinParams `json:"join,omitempty"`
}

// joinParams are needed until the node has a certificate, and deleted then.
type joinParams struct {
	Remotes      []string                      `json:"remote_addrs"`
	Token        string                        `json:"token"`
	Availability swarmv1.NodeSpec_Availability `json:"availability"`
}

// folder is the path of the state directory.
type folder string

const (
	settingsFile = "config"
	remotesFile  = "state.json"
	cloneFile    = "clone" // exists if this machine was refused as a clone
	raftFolder   = "raft"
	// oldRaftFolder is being deleted.
	oldRaftFolder = "raft.old"
	certFolder    = "certificates"
	workerFolder  = "worker"
	// enginesFolder holds what former Docker managers need to come back as workers.
	enginesFolder = "engines"
)

func (f folder) path(name string) string { return filepath.Join(string(f), name) }

// settings reads the settings; nil for a node that is in no swarm.
func (f folder) settings() (*settings, error) {
	text, err := os.ReadFile(f.path(settingsFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("read the node's settings: %w", err)
	}
	var s settings
	if err := json.Unmarshal(text, &s); err != nil {
		return nil, fmt.Errorf("%s is damaged (%w): restore it, or leave the swarm with --force and join again", f.path(settingsFile), err)
	}
	if !slices.Contains([]phase{founding, joining, member, leaving}, s.Step) {
		return nil, fmt.Errorf("%s has the unknown step %q: it was written by another version of skep", f.path(settingsFile), s.Step)
	}
	return &s, nil
}

func (f folder) saveSettings(s *settings) error {
	text, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return err
	}
	if err := durable.WriteFile(f.path(settingsFile), append(text, '\n'), 0o600); err != nil {
		return fmt.Errorf("write the node's settings: %w", err)
	}
	return nil
}

// saveStep saves and returns a copy of s with another step, and without the join token.
func (f folder) saveStep(s *settings, step phase) (*settings, error) {
	next := *s
	next.Step, next.Join = step, nil
	return &next, f.saveSettings(&next)
}

// removeAll deletes all state of a swarm. The settings are deleted last: as long as they exist, the
// next start resumes the deletion.
func (f folder) removeAll() error {
	names := []string{
		raftFolder, oldRaftFolder, certFolder, workerFolder, enginesFolder, remotesFile, cloneFile, settingsFile,
	}
	for _, name := range names {
		if err := os.RemoveAll(f.path(name)); err != nil {
			return fmt.Errorf("remove the swarm's state: %w", err)
		}
	}
	return durable.SyncDir(string(f))
}

// removeLog deletes the Raft log atomically, because an incomplete log could not be opened.
func (f folder) removeLog() error {
	old := f.path(oldRaftFolder)
	if err := os.Rename(f.path(raftFolder), old); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.RemoveAll(old)
}

// peer is a manager in state.json.
type peer struct {
	NodeID string `json:"node_id"`
	Addr   string `json:"addr"`
}

// remotes reads the known managers. A manager can do without them, since its Raft log has the
// others.
func (f folder) remotes() ([]*swarmv1.Peer, error) {
	text, err := os.ReadFile(f.path(remotesFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("read the known managers: %w", err)
	}
	var peers []peer
	if err := json.Unmarshal(text, &peers); err != nil {
		return nil, fmt.Errorf("%s is damaged: %w", f.path(remotesFile), err)
	}
	var all []*swarmv1.Peer
	for _, p := range peers {
		all = append(all, &swarmv1.Peer{NodeId: p.NodeID, Addr: p.Addr})
	}
	return all, nil
}

func (f folder) saveRemotes(all []*swarmv1.Peer) error {
	peers := make([]peer, 0, len(all))
	for _, p := range all {
		peers = append(peers, peer{p.GetNodeId(), p.GetAddr()})
	}
	slices.SortFunc(peers, func(a, b peer) int { return strings.Compare(a.NodeID, b.NodeID) })
	text, err := json.Marshal(peers)
	if err != nil {
		return err
	}
	if err := durable.WriteFile(f.path(remotesFile), text, 0o600); err != nil {
		return fmt.Errorf("write the known managers: %w", err)
	}
	return nil
}

// samePeers reports whether two lists have the same elements, in any order.
func samePeers(a, b []*swarmv1.Peer) bool {
	byID := func(x, y *swarmv1.Peer) int {
		return strings.Compare(x.GetNodeId()+x.GetAddr(), y.GetNodeId()+y.GetAddr())
	}
	a, b = slices.SortedFunc(slices.Values(a), byID), slices.SortedFunc(slices.Values(b), byID)
	return slices.EqualFunc(a, b, func(x, y *swarmv1.Peer) bool { return proto.Equal(x, y) })
}
