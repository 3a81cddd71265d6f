package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/skep/skep/internal/swarm/manager/raft/raftlog"
	"github.com/skep/skep/internal/swarm/transport/ca"
)

// Recovery restarts a swarm that has lost most of its managers for good, with a single manager whose
// state directory this is. String describes what Apply would do.
type Recovery struct {
	Volumes []string // like Restored.Volumes

	folder folder
	set    *settings
	unlock func()
	plan   *raftlog.Recovery
}

// NewRecovery prepares the recovery of a stopped manager. unlockKey is needed if the swarm uses
// autolock; advertise is the manager's new address, or "" to keep it. The caller must call Close.
func NewRecovery(dir, unlockKey, advertise string) (*Recovery, error) {
	f := folder(dir)
	unlock, err := f.lock()
	if err != nil {
		return nil, fmt.Errorf("%w; to recover the swarm of a running skep, use docker swarm init --force-new-cluster", err)
	}
	r := &Recovery{folder: f, unlock: unlock}
	if err := r.prepare(unlockKey, advertise); err != nil {
		unlock()
		return nil, err
	}
	return r, nil
}

func (r *Recovery) prepare(unlockKey, advertise string) error {
	var err error
	if r.set, err = r.folder.settings(); err != nil {
		return err
	}
	if r.set == nil || r.set.Step != member || !raftlog.Exists(r.folder.path(raftFolder)) {
		return fmt.Errorf("%s is not the state directory of a manager", r.folder)
	}
	files, err := openLocked(r.folder, unlockKey)
	if err != nil {
		return err
	}
	if advertise != "" {
		now := *r.set
		if now.Advertise, err = advertiseAddress(advertise, now.Listen, systemInterfaces); err != nil {
			return err
		}
		now.Local = hostOf(now.Advertise)
		r.set = &now
	}
	r.plan, err = raftlog.NewRecovery(raftlog.Config{Dir: r.folder.path(raftFolder), Keys: files}, reachableAddr(r.set.Advertise))
	if errors.Is(err, raftlog.ErrDamaged) {
		return fmt.Errorf("%w: recover on another manager, or move %s away and use skep restore", err, r.folder)
	}
	if err != nil {
		return err
	}
	r.Volumes, err = recoverVolumes(r.plan)
	if err != nil {
		return errors.Join(err, r.plan.Close())
	}
	return nil
}

var errNoUnlockKey = errors.New("the swarm uses autolock: set the unlock key with --unlock-key-file or $SKEP_UNLOCK_KEY")

// parseOptionalKey decodes an unlock key. It returns nil for "".
func parseOptionalKey(unlockKey string) ([]byte, error) {
	if unlockKey == "" {
		return nil, nil
	}
	return ca.ParseUnlockKey(unlockKey)
}

// openLocked loads the keys of a stopped node.
func openLocked(f folder, unlockKey string) (*ca.Files, error) {
	kek, err := parseOptionalKey(unlockKey)
	if err != nil {
		return nil, err
	}
	files, err := ca.OpenFiles(f.path(certFolder))
	if err != nil {
		return nil, err
	}
	switch _, err = files.Load(kek); {
	case errors.Is(err, ca.ErrLocked):
		return nil, errNoUnlockKey
	case err != nil:
		return nil, err
	}
	return files, nil
}

// reachableAddr returns addr, or "" if its host is unspecified.
func reachableAddr(addr string) string {
	if isUnspecified(hostOf(addr)) {
		return ""
	}
	return addr
}

// String describes what Apply would do.
func (r *Recovery) String() string { return r.plan.String() }

// Apply writes the recovered state. After its next start, skep leads the swarm.
func (r *Recovery) Apply() error {
	if err := r.folder.saveSettings(r.set); err != nil {
		return err
	}
	return r.plan.Apply()
}

// Close releases the state directory.
func (r *Recovery) Close() error {
	defer r.unlock()
	return r.plan.Close()
}

// forceNewCluster makes this manager the only one of the swarm while skep runs.
func (n *Node) forceNewCluster(ctx context.Context, r InitRequest) (string, error) {
	n.mu.Lock()
	m, set, loadErr := n.member, n.settings, n.err
	n.mu.Unlock()
	if m == nil {
		return "", errors.Join(loadErr, ErrNotReady)
	}
	if !raftlog.Exists(n.folder.path(raftFolder)) {
		return "", ErrWorker
	}
	now := *set
	if r.AdvertiseAddr != "" {
		chosen, err := n.resolveAddresses(r.ListenAddr, r.AdvertiseAddr, r.DataPathAddr)
		if err != nil {
			return "", err
		}
		chosen.Step = member
		now = *chosen
	}
	n.stopMembership()
	err := n.folder.saveSettings(&now)
	if err == nil {
		err = n.rewriteLog(m.files, now.Advertise)
	}
	if err != nil {
		n.start(set, m.files, m.identity, nil)
		return "", fmt.Errorf("the swarm is unchanged: %w", err)
	}
	alone := n.start(&now, m.files, m.identity, nil)
	if err := alone.await(ctx); err != nil {
		return "", err
	}
	return m.identity.Subject().NodeID, nil
}

func (n *Node) rewriteLog(files *ca.Files, advertise string) error {
	plan, err := raftlog.NewRecovery(raftlog.Config{Dir: n.folder.path(raftFolder), Keys: files, Logger: n.log}, reachableAddr(advertise))
	if err != nil {
		return err
	}
	if _, err := recoverVolumes(plan); err != nil {
		return errors.Join(err, plan.Close())
	}
	n.log.Warn("this manager is now the only one of the swarm", "plan", plan.String())
	return errors.Join(plan.Apply(), plan.Close())
}
