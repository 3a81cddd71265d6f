package skeplabel

import (
	"cmp"
	"regexp"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// HeldLabel marks a service that a deploy has created, but not started yet. The service has its names and virtual IPs,
// and has no task until an update removes the label. Only a restore gives it to a service that exists, which stops it.
const HeldLabel = "skep-deploy.held"

// HeldByRestore begins the value of HeldLabel during a restore. The whole value is the command that repeats it.
const HeldByRestore = "skep snapshot restore "

// IsHeld reports whether a service has HeldLabel.
func IsHeld(spec *swarmv1.ServiceSpec) bool {
	return spec.GetAnnotations().GetLabels()[HeldLabel] != ""
}

// IsRestoring reports whether a restore holds the service with these labels. Only a part of its data may be restored.
func IsRestoring(labels map[string]string) bool {
	return strings.HasPrefix(labels[HeldLabel], HeldByRestore)
}

var restoreCommand = regexp.MustCompile(`^` + HeldByRestore + `[0-9a-f]{8}( [0-9a-f]{8}| --(as|node) \w[\w.-]*| --from REPOSITORY)*$`)

// RestoreCommand returns the command that repeats the restore of a service. Deployers can write labels, and admins paste
// the result into a shell, so a value that no restore writes is replaced.
func RestoreCommand(labels map[string]string) string {
	return cmp.Or(restoreCommand.FindString(labels[HeldLabel]), HeldByRestore+"ID")
}
