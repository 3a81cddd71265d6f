package ca

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"strings"
)

const (
	unlockPrefix = "SWMKEY-1-"
	unlockLen    = 32 // bytes
)

// NewUnlockKey returns a random key with which managers encrypt their keys.
func NewUnlockKey() []byte {
	key := make([]byte, unlockLen)
	_, _ = rand.Read(key) // never fails: crypto/rand ends the process instead
	return key
}

// UnlockKeyString formats an unlock key for users; it is empty for a nil key.
func UnlockKeyString(key []byte) string {
	if len(key) == 0 {
		return ""
	}
	return unlockPrefix + base64.RawStdEncoding.EncodeToString(key)
}

// ParseUnlockKey parses the output of UnlockKeyString. The error does not repeat the input, which
// may be secret.
func ParseUnlockKey(s string) ([]byte, error) {
	text, ok := strings.CutPrefix(s, unlockPrefix)
	if ok {
		key, err := base64.RawStdEncoding.Strict().DecodeString(text)
		if err == nil && len(key) == unlockLen && !strings.ContainsAny(text, "\r\n") {
			return key, nil
		}
	}
	return nil, errors.New("invalid unlock key: it has to look like " + unlockPrefix + "…, as `docker swarm unlock-key` shows it")
}
