package volumes

import (
	"slices"
	"strconv"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/localvolume"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// Needed returns the names of the volumes that a node must keep even if no container uses them: those that are
// being moved, and those with data that a service would get, or that a user may yet choose for it. That includes copies
// that were given up, because their data exists nowhere else.
func Needed(v *store.View, nodeID string) []string {
	hostname := v.Nodes.Get(nodeID).GetDescription().GetHostname()
	// A machine has a second node during a takeover, and after it has joined again.
	here := func(n localvolume.Node) bool {
		return n.ID == nodeID || (hostname != "" && hostname == v.Nodes.Get(n.ID).GetDescription().GetHostname())
	}
	var users map[string][]*User
	mountedBy := func(volume string) []string {
		if users == nil {
			users = Users(v)
		}
		return servicesOf(v, users[volume], volume)
	}
	var names []string
	for r := range All(v) {
		undecided := r.State == localvolume.Ambiguous || r.State == localvolume.Missing
		needed := r.Move != nil
		if !needed && (undecided || here(r.Node)) {
			needed = len(mountedBy(r.Name)) > 0
		}
		for _, c := range r.Copies {
			switch {
			case needed || !here(c.Node):
			case c.Origin == localvolume.Separate:
				needed = slices.Contains(mountedBy(r.Name), c.Service)
			case c.Origin == localvolume.Abandoned || c.Rival:
				needed = len(mountedBy(r.Name)) > 0
			}
		}
		if needed {
			names = append(names, r.Name)
		}
	}
	return names
}

// servicesOf returns the names of a volume's users, and of the services that mount it once they are scaled up.
func servicesOf(v *store.View, users []*User, volume string) []string {
	var names []string
	for _, u := range users {
		names = append(names, u.Name())
	}
	slots := numbersIn(volume)
	for s := range v.Services.All() {
		if mountsInAny(s, slots, volume) {
			names = append(names, nameOf(s))
		}
	}
	return names
}

func mountsInAny(s *swarmv1.Service, slots []uint64, volume string) bool {
	for _, slot := range slots {
		for _, m := range localvolume.MountsOfSlot(s, slot) {
			if m.Name == volume {
				return true
			}
		}
	}
	return false
}

// maxSlotDigits is the length of the highest slot that numbersIn finds.
const maxSlotDigits = 6

// numbersIn returns the slots that may be part of a name: 1, 12 and 2 for "db12".
func numbersIn(name string) []uint64 {
	var numbers []uint64
	for start := range len(name) {
		for end := start + 1; end <= min(len(name), start+maxSlotDigits); end++ {
			n, err := strconv.ParseUint(name[start:end], 10, 64)
			if err != nil {
				break
			}
			numbers = append(numbers, n)
		}
	}
	return numbers
}
