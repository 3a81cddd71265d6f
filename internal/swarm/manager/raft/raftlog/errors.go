package raftlog

import (
	"errors"
	"fmt"
)

var (
	// ErrExist is returned by Create and Restore if there is a log already.
	ErrExist = errors.New("a raft log exists already")
	// ErrInUse is returned if another process, or another Log of this one, has the log open.
	ErrInUse = errors.New("the raft log is in use: stop the manager that runs on it first")
	// ErrDamaged is returned if the disk no longer holds the data that was written.
	ErrDamaged = errors.New("the raft log is damaged")
	// ErrIncomplete is the kind of ErrDamaged for a log that is valid, but has lost its end. NewRecovery
	// accepts such a log.
	ErrIncomplete = fmt.Errorf("%w: it lacks data that this manager has acknowledged", ErrDamaged)
	// ErrWrongKey is returned if the log was encrypted with a key that the node does not have.
	ErrWrongKey = errors.New("the raft log cannot be decrypted with this node's key")
	// ErrFailed is returned by every call after the disk has once returned an error or lost data.
	ErrFailed = errors.New("the disk of the raft log failed")
)

func damaged(path string, err error) error {
	return fmt.Errorf("%w (%s: %w)", ErrDamaged, path, err)
}

func wrongKey(path string) error {
	return fmt.Errorf("%w (%s): the files in certificates/ and raft/ must be of the same node and time. Put back the right certificates/swarm-node.key, or join the node anew with an empty state directory", ErrWrongKey, path)
}
