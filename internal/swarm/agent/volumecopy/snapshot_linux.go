package volumecopy

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/skep/skep/internal/swarm/agent/volumecopy/archive"
	"github.com/skep/skep/internal/swarm/agent/volumecopy/btrfs"
)

// snapshotName is the name of a Btrfs snapshot in its staging directory.
const snapshotName = "snapshot"

// errSnapshotFailed means that a source has lost its subvolume. The step can be repeated, and then reads the live files.
var errSnapshotFailed = errors.New("a snapshot has failed")

// findSubvolume returns the subvolume that a snapshot of a tree is taken of, or the reason why there is none.
func (s *storage) findSubvolume(ctx context.Context, root string) (string, error) {
	subvolume, err := btrfs.SubvolumeOf(root, s.mountPointOf(root))
	if err != nil {
		return "", err
	}
	size, err := archive.Measure(ctx, root, nil)
	if err != nil {
		return "", err
	}
	if size.HasSubvolume {
		return "", errors.New("it contains another subvolume")
	}
	return subvolume, nil
}

// prepareSnapshots makes a staging directory for each subvolume, and then flushes all sources. That leaves little to do
// for takeSnapshots.
func (o *outgoing) prepareSnapshots() error {
	o.snapshots = map[string]*stagedData{}
	for _, s := range o.sources {
		s.Snapshot = ""
		if s.subvolume == "" || o.snapshots[s.subvolume] != nil {
			continue
		}
		data, err := o.stageNear(s.Root)
		if err != nil {
			s.subvolume, s.noSnapshot = "", err
			return errSnapshotFailed
		}
		o.snapshots[s.subvolume] = data
	}
	if o.isStopped {
		return nil
	}
	for _, s := range o.sources {
		if err := s.Flush(); err != nil {
			return err
		}
	}
	return nil
}

// takeSnapshots takes one snapshot of each subvolume, and lets its sources read from that.
func (o *outgoing) takeSnapshots() (failed error) {
	for subvolume, data := range o.snapshots {
		path := filepath.Join(data.dir, snapshotName)
		err := btrfs.Snapshot(subvolume, path)
		for _, s := range o.sources {
			switch {
			case s.subvolume != subvolume:
			case err != nil:
				s.subvolume, s.noSnapshot, failed = "", err, errSnapshotFailed
			default:
				s.Snapshot = filepath.Join(path, strings.TrimPrefix(s.Root, subvolume))
			}
		}
	}
	return failed
}

// preparePass is called before a pass that needs no freeze.
func (o *outgoing) preparePass() error {
	if err := o.prepareSnapshots(); err != nil {
		return err
	}
	return o.takeSnapshots()
}

// retryWithoutSnapshot repeats a step while it fails with errSnapshotFailed, which is at most once for each source.
func retryWithoutSnapshot(step func() error) error {
	for {
		if err := step(); !errors.Is(err, errSnapshotFailed) {
			return err
		}
	}
}

// keepSnapshots keeps the latest snapshots for some time, so that the next pass to the same receiver can be compared with
// them. They replace the ones that were kept for that receiver before.
func (o *outgoing) keepSnapshots(receiver string, lifetime time.Duration) {
	for subvolume, data := range o.snapshots {
		o.staging.keep(receiver+"/snapshot"+subvolume, data.dir, lifetime)
	}
}

// whyNoSnapshot says why one of the sources is read without a snapshot, or returns "" if none is.
func (o *outgoing) whyNoSnapshot() string {
	var slowest *source
	for _, s := range o.sources {
		if s.subvolume == "" && (slowest == nil || s.reading > slowest.reading) {
			slowest = s
		}
	}
	if slowest == nil {
		return ""
	}
	return fmt.Sprintf("%s has no snapshots: %v", slowest.name, slowest.noSnapshot)
}
