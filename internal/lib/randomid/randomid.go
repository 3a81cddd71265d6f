// Package randomid generates random IDs: of nodes, secrets,
// clusters, sessions. They are in base 36, as all of a swarm know them.
package randomid

import (
	"crypto/rand"
	"encoding/binary"
)

// Len is how long an identifier is, in characters.
const Len = 25

const (
	digits = "0123456789abcdefghijklmnopqrstuvwxyz"
	base   = uint64(len(digits))
)

// New is a new identifier: Len characters of 0-9 and a-z, with more than 128
// random bits.
func New() string {
	var id [Len]byte
	var b [4 * Len]byte
	_, _ = rand.Read(b[:]) // never fails: crypto/rand ends the process instead
	for i := range id {
		id[i] = digits[uint64(binary.BigEndian.Uint32(b[4*i:]))%base]
	}
	return string(id[:])
}
