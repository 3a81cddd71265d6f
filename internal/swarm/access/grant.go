package access

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
)

// maxGranted limits the stacks, the networks and the port ranges of a user, each.
const maxGranted = 100

var (
	// userName has the length that certificates allow for a common name.
	userName    = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.@-]{0,63}$`)
	grantedName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,62}$`)
)

// CheckUser returns an invalid-argument error unless u may be stored beside the other users, in a swarm with these
// stacks. It does not check whether the name is free.
func CheckUser(u *User, others []*User, existingStacks []string) error {
	switch {
	case u == nil:
		return invalid("a user must be provided")
	case !userName.MatchString(u.Name):
		return invalid("invalid user name %q: use up to 64 letters, digits and _.@-, with a letter or digit first",
			u.Name)
	case u.Role != Viewer && u.Role != Deployer && u.Role != Admin:
		return invalid("invalid role %q: use --role viewer, deployer or admin", u.Role)
	case u.Role == Admin && len(u.Stacks)+len(u.Networks)+len(u.Ports) > 0:
		return invalid("the role admin may do everything: leave out --stack, --network and --ports")
	case u.Role == Viewer && len(u.Networks)+len(u.Ports) > 0:
		return invalid("the role viewer creates no services: leave out --network and --ports")
	case u.Role != Deployer && u.ProjectMounts:
		return invalid("--project-mounts is for the role deployer: leave it out")
	case u.Role == Deployer && len(u.Stacks) == 0:
		return invalid("the role deployer needs at least one stack: add --stack")
	case max(len(u.Stacks), len(u.Networks), len(u.Ports)) > maxGranted:
		return invalid("a user may have at most %d stacks, networks and port ranges each", maxGranted)
	}
	for _, name := range slices.Concat(u.Stacks, u.Networks) {
		if !grantedName.MatchString(name) {
			return invalid("invalid name %q of a stack or network: use up to 63 letters, digits and _.-, "+
				"with a letter or digit first", name)
		}
	}
	if i := slices.IndexFunc(u.Networks, isBuiltinNetwork); i >= 0 {
		return invalid("the network %s cannot be granted: create an overlay network to share", u.Networks[i])
	}
	for _, r := range u.Ports {
		if r.First == 0 || r.Last < r.First {
			return invalidPorts(r.String())
		}
	}
	stacks := slices.Concat(u.Stacks, existingStacks)
	for _, other := range others {
		if other != nil && other.Name != u.Name {
			stacks = append(stacks, other.Stacks...)
		}
	}
	return checkUnambiguous(u.Stacks, stacks)
}

// checkUnambiguous checks that no name of an object could belong both to a granted stack and to another one.
func checkUnambiguous(granted, all []string) error {
	for _, stack := range granted {
		for _, other := range all {
			if name := SharedName(stack, other); name != "" {
				return invalid("the stack %s cannot be granted beside the stack %s, since a name such as %s "+
					"could belong to both: rename one of them", stack, other, name)
			}
		}
	}
	return nil
}

// SharedName returns an example of a name that could belong to two different stacks, or "" if there is none.
func SharedName(stack, other string) string {
	a, b := strings.ToLower(stack)+"_", strings.ToLower(other)+"_" // the store ignores the case of names
	if stack != other && (strings.HasPrefix(a, b) || strings.HasPrefix(b, a)) {
		return max(a, b) + "data"
	}
	return ""
}

// ParsePorts parses a port such as "80", or a range such as "8000-8099".
func ParsePorts(text string) (PortRange, error) {
	from, to, isRange := strings.Cut(text, "-")
	if !isRange {
		to = from
	}
	first, firstErr := strconv.ParseUint(from, 10, 16)
	last, lastErr := strconv.ParseUint(to, 10, 16)
	if firstErr != nil || lastErr != nil || first == 0 || last < first {
		return PortRange{}, invalidPorts(text)
	}
	return PortRange{uint16(first), uint16(last)}, nil
}

// String returns the range in the form that ParsePorts takes.
func (r PortRange) String() string {
	if r.First == r.Last {
		return strconv.Itoa(int(r.First))
	}
	return fmt.Sprintf("%d-%d", r.First, r.Last)
}

// hasPorts reports whether the grant includes all ports from first to last.
func (u *User) hasPorts(first, last uint32) bool {
	for first <= last {
		i := slices.IndexFunc(u.Ports, func(r PortRange) bool {
			return uint32(r.First) <= first && first <= uint32(r.Last)
		})
		if i < 0 {
			return false
		}
		first = uint32(u.Ports[i].Last) + 1
	}
	return true
}

// ports returns the granted ports for an error message.
func (u *User) ports() string {
	if len(u.Ports) == 0 {
		return "no ports"
	}
	texts := make([]string, len(u.Ports))
	for i, r := range u.Ports {
		texts[i] = r.String()
	}
	return "only " + strings.Join(texts, ", ")
}

func invalidPorts(text string) error {
	return invalid("invalid ports %q: use a port from 1 to 65535, or a range such as 8000-8099", text)
}

func invalid(format string, args ...any) error {
	return errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf(format, args...))
}
