package networkdb

import (
	"slices"
	"sort"

	"github.com/cespare/xxhash/v2"

	skepv1 "github.com/skep/skep/api/skep/v1"
)

// maxDigests is the number of versions at which a node can resume: those of a few minutes in a busy swarm.
const maxDigests = 8192

// digestSince is the digest of a networkState from a version on.
type digestSince struct{ version, digest uint64 }

// digest returns the network's part of the state's digest. The parts are added, so a change replaces only one.
func (n *network) digest() uint64 {
	if !allocated(n.object) {
		return 0
	}
	return (n.sum + n.settingsHash) * (xxhash.Sum64String(n.id) | 1)
}

// recordDigest must be called at the end of each version.
func (b *networkState) recordDigest() {
	if len(b.digests) > 0 && b.digests[len(b.digests)-1].digest == b.digest {
		return
	}
	if len(b.digests) == maxDigests {
		b.digests = slices.Delete(b.digests, 0, maxDigests/2)
	}
	b.digests = append(b.digests, digestSince{b.version, b.digest})
}

func (b *networkState) position() *skepv1.Position {
	return &skepv1.Position{Version: b.version, Digest: b.digest}
}

// passedThrough reports whether this state had, in the position's version, the same content as the state that the
// position is from. Managers share the versions of the store, but one may be of another release, or have been
// restored from a backup.
func (b *networkState) passedThrough(p *skepv1.Position) bool {
	later := sort.Search(len(b.digests), func(i int) bool { return b.digests[i].version > p.GetVersion() })
	return later > 0 && p.GetVersion() <= b.version && b.digests[later-1].digest == p.GetDigest()
}

// knownVersions returns the version that a node has of each of its networks. It is 0 where the node needs a complete
// update: the entry remains, so that the node learns if it no longer needs the network.
func (b *networkState) knownVersions(r *skepv1.FollowRequest, epoch string) map[string]uint64 {
	known, resumes := map[string]uint64{}, b.passedThrough(r.GetPosition())
	for id, version := range r.GetVersions() {
		switch {
		case resumes && version != 0:
			known[id] = r.GetPosition().GetVersion()
		case r.GetEpoch() == epoch:
			known[id] = version
		default:
			known[id] = 0
		}
	}
	return known
}
