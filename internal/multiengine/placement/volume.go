package placement

// networkStorage contains the network file systems that a local volume can mount.
var networkStorage = map[string]bool{"nfs": true, "nfs3": true, "nfs4": true, "cifs": true, "smb3": true, "ceph": true, "glusterfs": true}

// KeepsData reports whether the data of a volume exists on a single node only, so that
// containers must return to it. That is the case for the local driver, also named "", unless the
// volume mounts a network file system.
func KeepsData(driver string, options map[string]string) bool {
	return (driver == "" || driver == "local") && !networkStorage[options["type"]]
}
