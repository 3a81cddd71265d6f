package backup

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"strings"
)

const (
	keyPrefix = "SKEPKEY-1-"
	keyLen    = 32 // bytes
)

// Key encrypts and decrypts a backup. With the key and the file, all secrets of the swarm are
// readable.
type Key [keyLen]byte

// NewKey returns a random key.
func NewKey() Key {
	var k Key
	_, _ = rand.Read(k[:]) // never fails: crypto/rand ends the process instead
	return k
}

// Text formats the key for users. There is deliberately no String method, so that the key is not
// logged by accident.
func (k Key) Text() string { return keyPrefix + base64.RawURLEncoding.EncodeToString(k[:]) }

// ParseKey parses the output of Text. The error does not repeat the input.
func ParseKey(s string) (Key, error) {
	var k Key
	text, ok := strings.CutPrefix(strings.TrimSpace(s), keyPrefix)
	raw, err := base64.RawURLEncoding.Strict().DecodeString(text)
	if !ok || err != nil || len(raw) != keyLen {
		return k, errors.New("invalid backup key: expected the form " + keyPrefix + "…, as printed by skep backup")
	}
	copy(k[:], raw)
	return k, nil
}
