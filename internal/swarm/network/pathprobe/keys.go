package pathprobe

import (
	"crypto/ecdh"
	"sync"
)

// Key is a private or public WireGuard key.
type Key = [32]byte

// maxCachedKeys is far above what a node's neighbours need. When it is reached, the cache starts anew.
const maxCachedKeys = 1024

// keyCache derives the keys that authenticate the messages between two nodes.
type keyCache struct {
	mu     sync.Mutex
	byPair map[[2]Key][]byte // guarded by mu
}

// shared returns the key of a pair of nodes, which is the same on both. It returns false if the public key is
// invalid.
func (c *keyCache) shared(private, public Key) ([]byte, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	pair := [2]Key{private, public}
	key, known := c.byPair[pair]
	if !known {
		if c.byPair == nil || len(c.byPair) >= maxCachedKeys {
			c.byPair = map[[2]Key][]byte{}
		}
		key = derive(private, public)
		c.byPair[pair] = key
	}
	return key, key != nil
}

func derive(private, public Key) []byte {
	own, err := ecdh.X25519().NewPrivateKey(private[:])
	if err != nil {
		return nil
	}
	other, err := ecdh.X25519().NewPublicKey(public[:])
	if err != nil {
		return nil
	}
	secret, err := own.ECDH(other)
	if err != nil {
		return nil
	}
	return sign([]byte("skep path probe 1"), secret) // unrelated to what WireGuard derives from the secret
}
