package volumes

import (
	"slices"
	"strconv"
	"sync"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// Needed returns the names of the volumes that a node must keep even if no container uses them: those that are being
// moved, and those of existing services. The exception is a copy that a move has left, because all its data went into
// the current one.
func Needed(v *store.View, nodeID string) []string {
	hostname := v.Nodes.Get(nodeID).GetDescription().GetHostname()
	// A machine has a second node during a takeover, and after it has joined again.
	here := func(n localvolume.Node) bool {
		return n.ID == nodeID || (hostname != "" && hostname == v.Nodes.Get(n.ID).GetDescription().GetHostname())
	}
	users := sync.OnceValue(func() map[string][]*User { return Users(v) })
	var names []string
	for r := range All(v) {
		isOlder := slices.ContainsFunc(r.Copies, func(c localvolume.Copy) bool {
			return c.Origin == localvolume.Moved && here(c.Node)
		})
		isExpendable := isOlder && r.State == localvolume.Placed && !r.Unverified && !here(r.Node)
		if r.Move != nil || (!isExpendable && isMounted(v, users(), r.Name)) {
			names = append(names, r.Name)
		}
	}
	return names
}

// isMounted reports whether a volume has users, or a service mounts it once it is scaled up.
func isMounted(v *store.View, users map[string][]*User, volume string) bool {
	if len(users[volume]) > 0 {
		return true
	}
	slots := numbersIn(volume)
	for s := range v.Services.All() {
		if mountsInAny(s, slots, volume) {
			return true
		}
	}
	return false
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
