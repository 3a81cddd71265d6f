package ca

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"math/big"
	"strings"
)

const (
	tokenPrefix  = "SWMTKN-1-"
	digestDigits = 50 // of 256 bits in base 36
	secretDigits = 25 // of 128 bits
)

// ErrOtherSwarm means that a join token does not match the swarm of the manager.
var ErrOtherSwarm = errors.New("the join token belongs to another swarm, or was issued before the root certificate was rotated: get the current one with `docker swarm join-token` on a manager")

// Token is a parsed join token. Servers must compare the whole text in constant time.
type Token struct {
	digest [sha256.Size]byte
}

// NewToken returns a join token with a new secret for the swarm with this root bundle.
func NewToken(bundle []byte) string {
	digest := sha256.Sum256(bundle)
	var secret [16]byte
	_, _ = rand.Read(secret[:]) // never fails: crypto/rand ends the process instead
	return tokenPrefix + base36(digest[:], digestDigits) + "-" + base36(secret[:], secretDigits)
}

// ParseToken parses a join token.
func ParseToken(s string) (Token, error) {
	if strings.HasPrefix(s, "SWMTKN-2-") {
		return Token{}, errors.New("the join token belongs to a swarm that only admits nodes in FIPS mode")
	}
	digest, secret, ok := strings.Cut(strings.TrimPrefix(s, tokenPrefix), "-")
	if !strings.HasPrefix(s, tokenPrefix) || !ok || len(digest) != digestDigits || len(secret) != secretDigits {
		return Token{}, errors.New("invalid join token")
	}
	var t Token
	if !parseBase36(digest, t.digest[:]) || !parseBase36(secret, make([]byte, 16)) {
		return Token{}, errors.New("invalid join token")
	}
	return t, nil
}

// Verify returns ErrOtherSwarm unless bundle is the root bundle of the token's swarm.
func (t Token) Verify(bundle []byte) error {
	digest := sha256.Sum256(bundle)
	if subtle.ConstantTimeCompare(digest[:], t.digest[:]) != 1 {
		return ErrOtherSwarm
	}
	return nil
}

func base36(b []byte, digits int) string {
	s := new(big.Int).SetBytes(b).Text(36)
	return strings.Repeat("0", digits-len(s)) + s
}

// parseBase36 decodes lower-case digits into b; it returns false if s is invalid or too long.
func parseBase36(s string, b []byte) bool {
	for _, c := range s {
		if (c < '0' || c > '9') && (c < 'a' || c > 'z') {
			return false
		}
	}
	n, ok := new(big.Int).SetString(s, 36)
	if !ok || n.BitLen() > 8*len(b) {
		return false
	}
	n.FillBytes(b)
	return true
}
