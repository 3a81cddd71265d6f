// Package raftkeys defines the interface between the raft log, which encrypts with the keys of a
// manager, and the node's key files, which store them on disk, wrapped by the unlock key if the
// swarm is locked.
package raftkeys

// Keys are the data encryption keys of the raft log.
type Keys struct {
	// Current encrypts new data. It is empty until a log exists.
	Current []byte
	// Pending is the new key during a rotation. While it is set, data on disk may be encrypted with
	// either key.
	Pending []byte
	// NeedsRotation requests a new key as soon as the log is open. It is set when the unlock key
	// has changed, because the old one gave access to Current.
	NeedsRotation bool
}

// KeyStore stores the keys persistently.
type KeyStore interface {
	// Keys returns the keys that SetKeys stored last, or zero Keys. The caller must not modify the
	// slices.
	Keys() (Keys, error)
	// SetKeys atomically and durably replaces the stored keys: after a power cut, Keys returns
	// either the old or the new ones.
	SetKeys(Keys) error
}
