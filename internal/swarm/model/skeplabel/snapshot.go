package skeplabel

import (
	"errors"
	"path"
	"regexp"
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

// TestPrefix and six hexadecimal digits are the name of the stack in which a snapshot is tested.
const TestPrefix = "skep-test-"

var (
	testStack = regexp.MustCompile(`^` + TestPrefix + `[0-9a-f]{6}$`)
	testData  = regexp.MustCompile(`^(` + TestPrefix + `[0-9a-f]{6})_|^/.*\.(` + TestPrefix + `[0-9a-f]{6})(/|$)`)
)

// IsTestStack reports whether a stack is the test of a snapshot.
func IsTestStack(stack string) bool {
	return strings.HasPrefix(stack, TestPrefix) && testStack.MatchString(stack)
}

// IsInTest reports whether a service belongs to the test of a snapshot. Only that test reports its failures.
func IsInTest(s *swarmv1.Service) bool {
	return IsTestStack(s.GetSpec().GetAnnotations().GetLabels()[swarmv1.LabelStack])
}

// TestOf returns the stack of the test that a volume or a path belongs to, or "".
func TestOf(data string) string {
	if found := testData.FindStringSubmatch(data); found != nil {
		return found[1] + found[2]
	}
	return ""
}
