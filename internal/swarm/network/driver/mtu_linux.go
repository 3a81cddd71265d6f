package driver

// LargestMTU returns the largest MTU of this node's encrypted or unencrypted networks. Without any, it is that
// of a new one.
func (d *Driver) LargestMTU(sealed bool) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return minMTU
	}
	largest := 0
	for _, n := range d.all() {
		if n.Sealed == sealed {
			largest = max(largest, d.kernel.mtu(n, d.tunnel))
		}
	}
	if largest == 0 {
		return d.kernel.mtu(&Network{Sealed: sealed}, d.tunnel)
	}
	return largest
}
