package dockerstate

import (
	"errors"

	"golang.org/x/crypto/nacl/secretbox"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// keyring holds the keys that may open the data on disk. Those of a wrong length are ignored.
type keyring [][]byte

func (k keyring) open(sealed []byte) ([]byte, error) {
	var record swarmv1.MaybeEncryptedRecord
	if err := proto.Unmarshal(sealed, &record); err != nil {
		return nil, err
	}
	if record.GetAlgorithm() != swarmv1.MaybeEncryptedRecord_SECRETBOX_SALSA20_POLY1305 || len(record.GetNonce()) != 24 {
		return nil, errors.New("it is encrypted in a way that skep doesn't know")
	}
	for _, key := range k {
		if len(key) != 32 {
			continue
		}
		if plain, ok := secretbox.Open(nil, record.GetData(), (*[24]byte)(record.GetNonce()), (*[32]byte)(key)); ok {
			return plain, nil
		}
	}
	return nil, errors.New("the key in " + keyFile + " does not open it: both must be of one node and one time")
}
