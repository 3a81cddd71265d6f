package dockerstate

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/raftkeys"
)

const (
	certFolder = "certificates"
	certFile   = "swarm-node.crt"
	keyFile    = "swarm-node.key"
	logFolder  = "raft/wal-v3-encrypted"
	snapFolder = "raft/snap-v3-encrypted"
)

// plainFolders held the log of Docker Engine 1.12, which did not encrypt it.
var plainFolders = []string{"raft/wal-v3", "raft/wal"}

// Manager is what a Docker manager had on its disk.
type Manager struct {
	NodeID    string
	Addr      string // host:port at which the other nodes know it
	Addresses Addresses

	// State includes all entries of the log, also those that may not have reached a majority: the
	// lost leader may have acknowledged them.
	State       *swarmv1.Snapshot
	Term, Index uint64 // of the last entry
	// Torn reports that the last write to the log is incomplete, and left out.
	Torn bool
}

// Read returns the state in the directory of a Docker manager. unlockKey is needed if the swarm is
// locked: the errors ca.ErrLocked and ca.ErrWrongKey say so.
func Read(dir string, unlockKey []byte) (*Manager, error) {
	subject, err := readSubject(dir)
	if err != nil {
		return nil, err
	}
	if err := checkLog(dir); err != nil {
		return nil, err
	}
	stored, err := readKeys(filepath.Join(dir, certFolder, keyFile), unlockKey)
	if err != nil {
		return nil, err
	}
	m := &Manager{NodeID: subject.NodeID}
	if m.Addresses, err = readAddresses(dir); err != nil {
		return nil, err
	}
	if err := m.readState(dir, keyring{stored.Current, stored.Pending}); err != nil {
		return nil, err
	}
	if n := len(m.State.GetStore().GetClusters()); n != 1 {
		return nil, fmt.Errorf("%s has the state of %d swarms instead of one: use the directory of another manager", dir, n)
	}
	return m, nil
}

func readSubject(dir string) (ca.Subject, error) {
	path := filepath.Join(dir, certFolder, certFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return ca.Subject{}, fmt.Errorf("%s is not the swarm directory of a Docker Engine, which is usually /var/lib/docker/swarm: %w", dir, err)
	} else if err != nil {
		return ca.Subject{}, err
	}
	chain, err := ca.ParseCertificates(text)
	if err != nil {
		return ca.Subject{}, damaged(path, err)
	}
	subject, err := ca.SubjectOf(chain[0])
	if err != nil {
		return ca.Subject{}, fmt.Errorf("skep can't manage this swarm: %w", err)
	}
	return subject, nil
}

// checkLog returns an error unless the directory has a log that no engine writes.
func checkLog(dir string) error {
	all, err := segments(filepath.Join(dir, logFolder))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if len(all) == 0 {
		for _, old := range plainFolders {
			if _, err := os.Stat(filepath.Join(dir, old)); err == nil {
				return fmt.Errorf("%s was written by Docker Engine 1.12: start a newer one with it once, which converts it", filepath.Join(dir, old))
			}
		}
		return fmt.Errorf("%s belongs to a worker, which doesn't have the swarm's state: use the directory of a manager", dir)
	}
	for _, s := range all {
		used, err := locked(s.path)
		if err != nil {
			return fmt.Errorf("find out whether Docker Engine uses %s: %w; copy the directory to a local disk when the engine has ended", s.path, err)
		}
		if used {
			return fmt.Errorf("a running Docker Engine uses %s: stop it first, with `systemctl stop docker.socket docker`", dir)
		}
	}
	return nil
}

func readKeys(path string, unlockKey []byte) (raftkeys.Keys, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return raftkeys.Keys{}, err
	}
	keys, err := ca.LogKeys(text, unlockKey)
	switch {
	case errors.Is(err, ca.ErrLocked), errors.Is(err, ca.ErrWrongKey):
		return keys, err
	case err != nil:
		return keys, damaged(path, err)
	case len(keys.Current) == 0:
		return keys, damaged(path, errors.New("it has no key for the log"))
	}
	return keys, nil
}

func (m *Manager) readState(dir string, keys keyring) error {
	snapshot, err := readSnapshot(filepath.Join(dir, snapFolder), keys)
	if err != nil {
		return err
	}
	log, err := readLog(filepath.Join(dir, logFolder), snapshot.GetMetadata())
	if err != nil {
		return err
	}
	state, err := newReplica(snapshot)
	if err != nil {
		return err
	}
	m.Term, m.Index, m.Torn = snapshot.GetMetadata().GetTerm(), snapshot.GetMetadata().GetIndex(), log.torn
	for _, entry := range log.entries {
		if err := state.apply(entry, keys); err != nil {
			return fmt.Errorf("read entry %d of the log in %s: %w", entry.GetIndex(), dir, err)
		}
		m.Term, m.Index = entry.GetTerm(), entry.GetIndex()
	}
	me := state.members[log.member.GetRaftId()]
	m.Addr = cmp.Or(me.GetAddr(), log.member.GetAddr())
	m.State, err = state.snapshot()
	return err
}

func damaged(path string, err error) error {
	return fmt.Errorf("%s is damaged: %w: use the directory of another manager, or an older copy", path, err)
}
