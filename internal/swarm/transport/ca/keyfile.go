package ca

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"strconv"

	"golang.org/x/crypto/nacl/secretbox"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/transport/raftkeys"
)

// PEM headers of the key file, and its block type when locked.
const (
	headerVersion  = "kek-version"
	headerKey      = "raft-dek"
	headerPending  = "raft-dek-pending"
	headerRotate   = "raft-dek-needs-rotation"
	lockedKeyType  = "ENCRYPTED PRIVATE KEY"
	nonceLen       = 24
	maxKeyFileSize = 64 << 10
)

// keyFile is the content of swarm-node.key: the node's private key, and in the PEM headers the
// encryption keys of a manager's Raft log. All of them are encrypted with kek, unless it is nil.
type keyFile struct {
	key     []byte // PEM, unencrypted
	log     raftkeys.Keys
	kek     []byte
	version uint64 // cluster version at which kek was set
}

func (k *keyFile) encode() ([]byte, error) {
	block, _ := pem.Decode(k.key)
	if block == nil {
		return nil, errors.New("found no private key in PEM form")
	}
	block.Headers = map[string]string{headerVersion: strconv.FormatUint(k.version, 10)}
	if len(k.kek) > 0 {
		signer, err := parseKeyDER(block.Type, block.Bytes)
		if err != nil {
			return nil, err
		}
		text, err := encodeKey(signer) // always PKCS #8, whatever the input
		if err != nil {
			return nil, err
		}
		plain, _ := pem.Decode(text)
		if block.Bytes, err = encryptPKCS8(plain.Bytes, k.kek); err != nil {
			return nil, fmt.Errorf("encrypt private key: %w", err)
		}
		block.Type = lockedKeyType
	}
	for header, key := range map[string][]byte{headerKey: k.log.Current, headerPending: k.log.Pending} {
		if len(key) == 0 {
			continue
		}
		sealed, err := seal(key, k.kek)
		if err != nil {
			return nil, err
		}
		block.Headers[header] = sealed
	}
	if k.log.NeedsRotation {
		block.Headers[headerRotate] = "true"
	}
	return pem.EncodeToMemory(block), nil
}

// decodeKeyFile returns ErrLocked if the file is locked and kek is nil, and ErrWrongKey if kek does
// not match. A kek that is not needed is ignored.
func decodeKeyFile(text, kek []byte) (*keyFile, error) {
	if len(text) > maxKeyFileSize {
		return nil, errors.New("the file is too long to be a key")
	}
	block, rest := pem.Decode(text)
	if block == nil || len(bytes.TrimSpace(rest)) > 0 {
		return nil, errors.New("the file is not one private key in PEM form")
	}
	k := &keyFile{}
	var err error
	if version := block.Headers[headerVersion]; version != "" {
		if k.version, err = strconv.ParseUint(version, 10, 64); err != nil {
			return nil, fmt.Errorf("header %s is not a number", headerVersion)
		}
	}
	if block.Type == lockedKeyType {
		if len(kek) == 0 {
			return nil, ErrLocked
		}
		k.kek = bytes.Clone(kek)
		if block.Bytes, err = decryptPKCS8(block.Bytes, kek); err != nil {
			return nil, err
		}
		block.Type = "PRIVATE KEY"
	}
	if _, err := parseKeyDER(block.Type, block.Bytes); err != nil {
		if k.kek != nil {
			return nil, ErrWrongKey // the padding was valid by chance
		}
		return nil, err
	}
	k.key = pem.EncodeToMemory(&pem.Block{Type: block.Type, Bytes: block.Bytes})
	if k.log.Current, err = open(block.Headers[headerKey], k.kek); err != nil {
		return nil, fmt.Errorf("header %s: %w", headerKey, err)
	}
	if k.log.Pending, err = open(block.Headers[headerPending], k.kek); err != nil {
		return nil, fmt.Errorf("header %s: %w", headerPending, err)
	}
	k.log.NeedsRotation = block.Headers[headerRotate] == "true"
	return k, nil
}

// seal encodes a log key as a PEM header value, encrypted unless kek is nil.
func seal(key, kek []byte) (string, error) {
	record := &swarmv1.MaybeEncryptedRecord{Data: key}
	if len(kek) > 0 {
		if len(kek) != unlockLen {
			return "", errors.New("the unlock key has a wrong length")
		}
		var nonce [nonceLen]byte
		_, _ = rand.Read(nonce[:]) // never fails: crypto/rand ends the process instead
		record.Algorithm = swarmv1.MaybeEncryptedRecord_SECRETBOX_SALSA20_POLY1305
		record.Nonce = nonce[:]
		record.Data = secretbox.Seal(nil, key, &nonce, (*[unlockLen]byte)(kek))
	}
	text, err := proto.Marshal(record)
	if err != nil {
		return "", err
	}
	return base64.StdEncoding.EncodeToString(text), nil
}

func open(header string, kek []byte) ([]byte, error) {
	if header == "" {
		return nil, nil
	}
	text, err := base64.StdEncoding.DecodeString(header)
	if err != nil {
		return nil, errors.New("it is not in base 64")
	}
	var record swarmv1.MaybeEncryptedRecord
	if err := proto.Unmarshal(text, &record); err != nil {
		return nil, errors.New("it holds no key")
	}
	switch {
	case record.GetAlgorithm() == swarmv1.MaybeEncryptedRecord_NONE:
		return record.GetData(), nil
	case record.GetAlgorithm() != swarmv1.MaybeEncryptedRecord_SECRETBOX_SALSA20_POLY1305:
		return nil, fmt.Errorf("the key is encrypted with %s, which is not known here", record.GetAlgorithm())
	case len(kek) != unlockLen:
		return nil, ErrLocked
	case len(record.GetNonce()) != nonceLen:
		return nil, errors.New("its nonce has a wrong length")
	}
	key, ok := secretbox.Open(nil, record.GetData(), (*[nonceLen]byte)(record.GetNonce()), (*[unlockLen]byte)(kek))
	if !ok {
		return nil, ErrWrongKey
	}
	return key, nil
}
