package dockerstate

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// AddressFile is the file in which an engine keeps its addresses.
const AddressFile = "docker-state.json"

// Addresses is the content of AddressFile, as far as a worker needs it.
type Addresses struct {
	LocalAddr     string
	RemoteAddr    string // host:port of the manager that a node joined
	ListenAddr    string // host:port
	AdvertiseAddr string // host:port; empty if the engine found it out
	DataPathAddr  string
}

// readAddresses returns no addresses if the file is missing: a copy may lack it.
func readAddresses(dir string) (Addresses, error) {
	var a Addresses
	path := filepath.Join(dir, AddressFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return a, nil
	} else if err != nil {
		return a, err
	}
	if err := json.Unmarshal(text, &a); err != nil {
		return a, damaged(path, err)
	}
	return a, nil
}
