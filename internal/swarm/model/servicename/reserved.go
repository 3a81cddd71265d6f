package servicename

import (
	"regexp"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// ReservedLabel is the label in which skep deploy lists, with commas, names of a service's stack that may not exist
// yet.
const ReservedLabel = "skep-deploy.names"

const (
	// MaxReserved limits the names that a service reserves, and those that a container remembers.
	MaxReserved = 1000
	// maxName is the limit of DNS for the length of a name.
	maxName = 253
	// anySlot stands for any number in a reserved name.
	anySlot = "#"
)

var (
	slotTemplate = regexp.MustCompile(`\{\{ *\.Task\.Slot *\}\}`)
	number       = regexp.MustCompile(`[0-9]+`)
)

// Reserved returns the names that a service keeps for its stack, beside its name and aliases. For the containers of
// that stack, they never lead to another stack.
func Reserved(spec *swarmv1.ServiceSpec) []string {
	names := ReservedHostname(spec.GetTask().GetContainer().GetHostname())
	for name := range strings.SplitSeq(spec.GetAnnotations().GetLabels()[ReservedLabel], ",") {
		if name != "" && len(name) <= maxName && len(names) < MaxReserved {
			names = append(names, name)
		}
	}
	return names
}

// ReservedHostname returns the name that the hostname in a spec reserves, or none if it has another template than the
// slot. Such a template may have a value that a node has chosen.
func ReservedHostname(hostname string) []string {
	name := slotTemplate.ReplaceAllString(hostname, anySlot)
	if name == "" || len(name) > maxName || strings.Contains(name, "{{") {
		return nil
	}
	return []string{name}
}

// Reservations returns the reserved names that would cover a name, such as db-1 and db-# for tasks.db-1.
func Reservations(name string) []string {
	name = strings.TrimPrefix(name, "tasks.")
	all := []string{name}
	for _, at := range number.FindAllStringIndex(name, -1) {
		all = append(all, name[:at[0]]+anySlot+name[at[1]:])
	}
	return all
}
