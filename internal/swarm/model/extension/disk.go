package extension

import (
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Disk is what a node reports about its engine's disk. It has no numbers, so that managers store a new
// description only when the disk becomes nearly full, or has space again.
type Disk string

// The states of a disk. DiskOK includes disks that are not measured.
const (
	DiskOK            Disk = ""
	DiskNearlyFull    Disk = "nearly full"
	DiskFullDespiteGC Disk = "nearly full despite image GC"
)

const pluginDisk = "Disk"

// DiskOf returns the state of the disk in the description of a node.
func DiskOf(d *swarmv1.NodeDescription) Disk {
	for _, p := range d.GetEngine().GetPlugins() {
		disk := Disk(p.GetName())
		if p.GetType() == pluginDisk && (disk == DiskNearlyFull || disk == DiskFullDespiteGC) {
			return disk
		}
	}
	return DiskOK
}

// Plugin returns the state as a plugin, to be added to those of the node's engine.
func (d Disk) Plugin() *swarmv1.PluginDescription {
	return &swarmv1.PluginDescription{Type: pluginDisk, Name: string(d)}
}

// Remedy returns what an operator can do about a nearly full disk.
func (d Disk) Remedy() string {
	if d == DiskFullDespiteGC {
		return "skep cannot remove enough images, and its log on that node says why. " +
			"See docker system df there, and free space or enlarge the disk."
	}
	return "Start skep daemon there with --image-gc-threshold 80% to remove old images of services, " +
		"or see docker system df and free space."
}

const pluginBrokenDisk = "Broken disk"

// BrokenDiskPlugin returns the plugin with which a home reports that it cannot write to some data under a lease.
func BrokenDiskPlugin(leaseID string) *swarmv1.PluginDescription {
	return &swarmv1.PluginDescription{Type: pluginBrokenDisk, Name: leaseID}
}

// HasBrokenDisk reports whether the description of a node has the BrokenDiskPlugin of a lease.
func HasBrokenDisk(d *swarmv1.NodeDescription, leaseID string) bool {
	return slices.ContainsFunc(d.GetEngine().GetPlugins(), func(p *swarmv1.PluginDescription) bool {
		return p.GetType() == pluginBrokenDisk && p.GetName() == leaseID
	})
}

const pluginStalledLease = "Stalled lease"

// StalledLeasePlugin returns the plugin with which a home reports that a task under a lease must be started, and that its engine does
// not answer.
func StalledLeasePlugin(leaseID string) *swarmv1.PluginDescription {
	return &swarmv1.PluginDescription{Type: pluginStalledLease, Name: leaseID}
}

// HasStalledLease reports whether the description of a node has the StalledLeasePlugin of a lease.
func HasStalledLease(d *swarmv1.NodeDescription, leaseID string) bool {
	return slices.ContainsFunc(d.GetEngine().GetPlugins(), func(p *swarmv1.PluginDescription) bool {
		return p.GetType() == pluginStalledLease && p.GetName() == leaseID
	})
}
