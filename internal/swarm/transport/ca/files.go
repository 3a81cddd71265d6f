package ca

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"sync"

	"github.com/skep/skep/internal/swarm/transport/raftkeys"
)

// File names. A pending file exists next to the file that it replaces until all files of an identity
// have been written.
const (
	rootFile        = "swarm-root-ca.crt"
	certFile        = "swarm-node.crt"
	privateFile     = "swarm-node.key"
	pendingRootFile = ".swarm-root-ca.crt"
	pendingCertFile = ".swarm-node.crt"
)

var (
	// ErrNone means that the directory has no identity: the node is in no swarm.
	ErrNone = errors.New("this node has no certificate")
	// ErrLocked means that the unlock key is required.
	ErrLocked = errors.New("node is locked, and needs a valid unlock key")
	// ErrWrongKey means that the unlock key does not match.
	ErrWrongKey = errors.New("the unlock key is not the one that this node was locked with")
)

// Files stores a node's identity in a directory, along with the encryption keys of a manager's Raft
// log. While the node is locked, no key is readable without the unlock key. It is safe for
// concurrent use.
//
// The private key file is authoritative: certificate and roots stay pending until the matching key
// has been written. A power cut therefore leaves either the old identity or the new one.
type Files struct {
	mu   sync.Mutex // guards the fields below and the directory
	disk disk
	file *keyFile // as on disk; nil before Load or Save
}

var _ raftkeys.KeyStore = (*Files)(nil)

// OpenFiles creates the directory, accessible only to this user, if it does not exist. Call Load or
// Save next.
func OpenFiles(dir string) (*Files, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("create directory for certificates: %w", err)
	}
	return &Files{disk: disk{dir: dir}}, nil
}

// Load reads the identity, and completes or undoes an interrupted Save. It fails with ErrNone,
// ErrLocked or ErrWrongKey, and may be called again. An expired certificate is not an error: see
// Identity.Validity.
func (f *Files) Load(kek []byte) (*Identity, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.load(kek); err != nil {
		return nil, err
	}
	chain, err := f.disk.read(certFile)
	if err != nil {
		return nil, err
	}
	roots, err := f.disk.read(rootFile)
	if err != nil {
		return nil, err
	}
	identity, err := NewIdentity(chain, f.file.key, roots)
	if err != nil {
		return nil, f.damaged(certFile, err)
	}
	return identity, nil
}

// load reads the key file and makes the other files consistent with it.
func (f *Files) load(kek []byte) error {
	text, err := f.disk.read(privateFile)
	if err != nil {
		return err
	}
	if text == nil {
		return ErrNone
	}
	file, err := decodeKeyFile(text, kek)
	if errors.Is(err, ErrLocked) || errors.Is(err, ErrWrongKey) {
		return err
	} else if err != nil {
		return f.damaged(privateFile, err)
	}
	if err := f.finishSave(file.key); err != nil {
		return err
	}
	f.file = file
	return nil
}

// finishSave completes an interrupted Save if its key has been written, and undoes it otherwise.
func (f *Files) finishSave(key []byte) error {
	pending, err := f.disk.read(pendingCertFile)
	if err != nil {
		return err
	}
	if pending != nil {
		cert, err := f.disk.read(certFile)
		if err != nil {
			return err
		}
		switch {
		case keyMatches(cert, key):
			// In this order: a pending root without a pending certificate must be installed.
			if err := f.disk.remove(pendingRootFile); err != nil {
				return err
			}
			return f.disk.remove(pendingCertFile)
		case !keyMatches(pending, key):
			return nil // not caused by a power cut: the identity is unusable
		}
		if err := f.disk.rename(pendingCertFile, certFile); err != nil {
			return err
		}
	}
	root, err := f.disk.read(pendingRootFile)
	if err != nil || root == nil {
		return err
	}
	return f.disk.rename(pendingRootFile, rootFile)
}

// Save replaces the identity atomically. chain holds the certificate and its intermediates; all
// arguments are PEM. It fails with ErrLocked if the current identity is locked and has not been
// loaded.
func (f *Files) Save(chain, key, roots []byte) error {
	if _, err := newCredential(chain, key, roots, true); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	next := keyFile{key: key}
	if f.file == nil {
		if err := f.load(nil); err != nil && !errors.Is(err, ErrNone) {
			return err
		}
	} else if err := f.finishSave(f.file.key); err != nil {
		return err
	}
	if f.file != nil {
		next = *f.file
		next.key = bytes.Clone(key)
	}
	if err := f.disk.write(pendingCertFile, chain, 0o644); err != nil {
		return fmt.Errorf("write certificate: %w", err)
	}
	if err := f.disk.write(pendingRootFile, roots, 0o644); err != nil {
		return fmt.Errorf("write root certificate: %w", err)
	}
	if err := f.writeKey(&next); err != nil {
		return err
	}
	return f.finishSave(f.file.key)
}

// SaveRoots replaces only the roots.
func (f *Files) SaveRoots(roots []byte) error {
	if _, err := ParseCertificates(roots); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.file == nil {
		return ErrNone
	}
	if err := f.finishSave(f.file.key); err != nil {
		return err
	}
	if err := f.disk.replace(rootFile, roots, 0o644); err != nil {
		return fmt.Errorf("write root certificate: %w", err)
	}
	return nil
}

// Lock encrypts all keys with an unlock key, or decrypts them if key is nil. version is the
// cluster's version at the time of the change: versions older than the current one are ignored.
// Locking marks the log's key for rotation, and the caller should renew the node's certificate at
// once, because both have been on disk unencrypted.
func (f *Files) Lock(key []byte, version uint64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.file == nil {
		return ErrNone
	}
	if len(key) != 0 && len(key) != unlockLen {
		return fmt.Errorf("an unlock key must have %d bytes, not %d", unlockLen, len(key))
	}
	same := bytes.Equal(key, f.file.kek)
	switch {
	case version < f.file.version, version == f.file.version && same:
		return nil
	case version == f.file.version && version != 0:
		return fmt.Errorf("there are two different unlock keys of version %d: rotate it with `docker swarm unlock-key --rotate`", version)
	}
	next := *f.file
	next.kek, next.version = bytes.Clone(key), version
	if !same && len(key) != 0 && len(next.log.Current) != 0 {
		next.log.NeedsRotation = true
	}
	return f.writeKey(&next)
}

// KEK returns the unlock key, nil if the node is not locked, and the cluster version that it belongs
// to.
func (f *Files) KEK() (key []byte, version uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.file == nil {
		return nil, 0
	}
	return f.file.kek, f.file.version
}

// Keys returns the encryption keys of the Raft log.
func (f *Files) Keys() (raftkeys.Keys, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.file == nil {
		return raftkeys.Keys{}, ErrNone
	}
	return f.file.log, nil
}

// SetKeys replaces the encryption keys of the Raft log.
func (f *Files) SetKeys(keys raftkeys.Keys) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.file == nil {
		return ErrNone
	}
	next := *f.file
	next.log = raftkeys.Keys{Current: bytes.Clone(keys.Current), Pending: bytes.Clone(keys.Pending), NeedsRotation: keys.NeedsRotation}
	return f.writeKey(&next)
}

// RetireManager deletes the unlock key and the log's keys, which workers do not have. The Raft log
// must be closed for good.
func (f *Files) RetireManager() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.file == nil {
		return ErrNone
	}
	return f.writeKey(&keyFile{key: f.file.key})
}

// Remove deletes the identity when the node has left its swarm.
func (f *Files) Remove() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.file = nil
	// Key first: without it there is no identity.
	for _, name := range []string{privateFile, privateFile + temporary, pendingRootFile, pendingCertFile, certFile, rootFile, rootFile + temporary} {
		if err := f.disk.remove(name); err != nil {
			return fmt.Errorf("remove certificates: %w", err)
		}
	}
	return nil
}

func (f *Files) writeKey(next *keyFile) error {
	text, err := next.encode()
	if err != nil {
		return err
	}
	if err := f.disk.replace(privateFile, text, 0o600); err != nil {
		return fmt.Errorf("write private key: %w", err)
	}
	f.file = next
	return nil
}

func (f *Files) damaged(name string, err error) error {
	return fmt.Errorf("%s can't be used: %w: restore it from a backup, or leave the swarm and join again", f.disk.path(name), err)
}

// keyMatches reports whether key is the private key of the certificate.
func keyMatches(chain, key []byte) bool {
	certs, err := ParseCertificates(chain)
	if err != nil {
		return false
	}
	signer, err := parseKey(key)
	return err == nil && matches(signer, certs[0])
}
