package raftlog

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"slices"

	"golang.org/x/crypto/nacl/secretbox"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/raftkeys"
)

const (
	keySize   = 32
	nonceSize = 24
)

var errWrongKey = errors.New("none of the keys opens it")

// keyring holds the keys that may decrypt the data on disk. The first one encrypts.
type keyring [][keySize]byte

func newKey() []byte {
	key := make([]byte, keySize)
	rand.Read(key) // never fails
	return key
}

// keyringOf puts the pending key first: it is the one that the log is being rewritten with.
func keyringOf(keys raftkeys.Keys) (keyring, error) {
	var ring keyring
	for _, key := range [][]byte{keys.Pending, keys.Current} {
		switch len(key) {
		case 0:
		case keySize:
			ring = append(ring, [keySize]byte(key))
		default:
			return nil, errors.New("a key of the raft log does not have 32 bytes: the key file is damaged")
		}
	}
	if len(ring) == 0 {
		return nil, errors.New("the node's key file holds no key for the raft log: put back the one that belongs to it")
	}
	return ring, nil
}

// mark identifies the write that an entry belongs to. It is stored in the nonce, so it is
// authenticated with the entry.
type mark struct {
	write uint64 // counted from the base, whose own entries have 0
	first bool   // everything before this entry was synced when it was written
}

func (m mark) nonce() *[nonceSize]byte {
	var nonce [nonceSize]byte
	n := m.write << 1
	if m.first {
		n |= 1
	}
	binary.BigEndian.PutUint64(nonce[:8], n)
	rand.Read(nonce[8:])
	return &nonce
}

func markOf(nonce []byte) mark {
	n := binary.BigEndian.Uint64(nonce)
	return mark{write: n >> 1, first: n&1 == 1}
}

// seal appends plain to record as an encrypted MaybeEncryptedRecord. It encodes the message by hand,
// to encrypt directly into the result.
func (k keyring) seal(record, plain []byte, m mark) []byte {
	const algorithm = uint64(swarmv1.MaybeEncryptedRecord_SECRETBOX_SALSA20_POLY1305)
	boxed := len(plain) + secretbox.Overhead
	nonce := m.nonce()
	record = slices.Grow(record, 3+protowire.SizeBytes(boxed)+1+protowire.SizeBytes(nonceSize))
	record = protowire.AppendTag(record, 1, protowire.VarintType)
	record = protowire.AppendVarint(record, algorithm)
	record = protowire.AppendTag(record, 2, protowire.BytesType)
	record = protowire.AppendVarint(record, uint64(boxed))
	record = secretbox.Seal(record, plain, nonce, &k[0])
	record = protowire.AppendTag(record, 3, protowire.BytesType)
	return protowire.AppendBytes(record, nonce[:])
}

func (k keyring) open(sealed []byte) ([]byte, mark, error) {
	var record swarmv1.MaybeEncryptedRecord
	if err := proto.Unmarshal(sealed, &record); err != nil {
		return nil, mark{}, err
	}
	if record.Algorithm != swarmv1.MaybeEncryptedRecord_SECRETBOX_SALSA20_POLY1305 || len(record.Nonce) != nonceSize {
		return nil, mark{}, errors.New("it is not encrypted in a way that skep knows")
	}
	for i := range k {
		if plain, ok := secretbox.Open(nil, record.Data, (*[nonceSize]byte)(record.Nonce), &k[i]); ok {
			return plain, markOf(record.Nonce), nil
		}
	}
	return nil, mark{}, errWrongKey
}
