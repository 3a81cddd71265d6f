package skeplabel

import (
	"errors"
	"path"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// SnapshotSkipOf returns the clean targets of the mounts that a service keeps out of snapshots.
func SnapshotSkipOf(service *swarmv1.Annotations) []string {
	return valueOf(service, SnapshotSkip, parseSnapshotSkip)
}

func parseSnapshotSkip(text string) ([]string, error) {
	var targets []string
	for target := range strings.SplitSeq(text, ",") {
		target = strings.TrimSpace(target)
		if !path.IsAbs(target) {
			return nil, errors.New("want the paths at which the container has the mounts, such as /cache,/media")
		}
		targets = append(targets, path.Clean(target))
	}
	return targets, nil
}
