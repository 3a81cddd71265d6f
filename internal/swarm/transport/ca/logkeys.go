package ca

import "github.com/skep/skep/internal/swarm/transport/raftkeys"

// LogKeys returns the keys of the Raft log from the text of a private key file. Unlike Files, it
// needs no directory that it may write. It fails with ErrLocked or ErrWrongKey.
func LogKeys(text, kek []byte) (raftkeys.Keys, error) {
	file, err := decodeKeyFile(text, kek)
	if err != nil {
		return raftkeys.Keys{}, err
	}
	return file.log, nil
}
