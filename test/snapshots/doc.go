// Package snapshots tests skep snapshot on real engines, with restic, OpenSSH and SeaweedFS.
package snapshots
