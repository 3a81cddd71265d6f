package loadbalancer

// element is an element of an nftables set or map, in the kernel's encoding.
type element struct {
	set   string
	key   string
	value string // empty in a plain set
}

// difference returns the elements to remove from old and to add to it to get now, each once.
// An element whose value changes is in both.
func difference(old, now []element) (gone, added []element) {
	settled := make(map[element]bool, len(old))
	for _, e := range old {
		settled[e] = false
	}
	for _, e := range now {
		if _, was := settled[e]; !was {
			added = append(added, e)
		}
		settled[e] = true
	}
	for _, e := range old {
		if !settled[e] {
			gone = append(gone, e)
			settled[e] = true
		}
	}
	return gone, added
}
