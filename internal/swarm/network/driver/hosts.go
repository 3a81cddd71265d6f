package driver

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/docker/go-plugins-helpers/network"
)

// Docker Engine 28 writes an IPv4 address that it has from a plugin into /etc/hosts as ::ffff:10.0.0.2, whatever
// the plugin sends. Programs that announce the address of their hostname then fail. The driver corrects the line
// before the container starts. It cannot ask the engine for the file: that has locked the container, and has no
// API yet while it starts containers after a reboot.

const (
	// maxHosts is the size in bytes above which a file is left alone: containers can write to it.
	maxHosts = 1 << 20
	// mtimeSlack covers the coarse modification times of file systems.
	mtimeSlack = 2 * time.Second
)

// engineRecord describes the local engine. It is stored as JSON.
type engineRecord struct {
	Root string // its data directory; "" if unknown
}

// SetEngineRoot sets the engine's data directory, which has the hosts files of containers.
func (d *Driver) SetEngineRoot(dir string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, err := os.Stat(filepath.Join(dir, "containers")); err != nil {
		return err
	}
	if d.engine.Root == dir {
		return nil
	}
	d.engine.Root = dir
	return write(filepath.Join(d.cfg.Dir, engineFile), d.engine, true)
}

// endpointInfo handles the engine's first request after it has written the hosts file for a new endpoint.
func (d *Driver) endpointInfo(_ context.Context, r *network.InfoRequest) (any, error) {
	if err := d.correctHosts(r.EndpointID); err != nil {
		d.log.Error("cannot correct /etc/hosts of a container; it may have an IPv4-mapped address", "err", err)
	}
	return network.InfoResponse{Value: map[string]string{}}, nil
}

// correctHosts replaces the IPv4-mapped address of an endpoint in the hosts files that have changed since it
// has joined.
func (d *Driver) correctHosts(endpoint string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	e := d.endpoints[endpoint]
	if e == nil || e.Sandbox == "" || d.engine.Root == "" || !e.Addresses[0].Is4() {
		return nil
	}
	dir := filepath.Join(d.engine.Root, "containers")
	containers, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	plain, mapped := hostsPrefix(e.Addresses[0]), hostsPrefix(netip.AddrFrom16(e.Addresses[0].As16()))
	var errs []error
	for _, c := range containers {
		path := filepath.Join(dir, c.Name(), "hosts")
		if info, err := os.Stat(path); err != nil || info.ModTime().Before(e.joined.Add(-mtimeSlack)) {
			continue
		}
		changed, err := editLines(path, mapped, func(names []byte) []byte { return slices.Concat(plain, names) })
		if changed {
			e.Hosts = append(e.Hosts, path)
			err = errors.Join(err, d.saveEndpoints())
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// removeFromHosts removes the corrected lines of an endpoint, which the engine does not recognize as its own.
// The caller must hold d.mu.
func (d *Driver) removeFromHosts(e *Endpoint) {
	for _, path := range e.Hosts {
		if _, err := editLines(path, hostsPrefix(e.Addresses[0]), func([]byte) []byte { return nil }); err != nil {
			d.log.Warn("cannot remove a former address from /etc/hosts of a container", "err", err)
		}
	}
	e.Hosts = nil
}

// hostsPrefix returns how the engine begins the line of an address.
func hostsPrefix(a netip.Addr) []byte { return []byte(a.String() + "\t") }

// editLines replaces each line that has a prefix by the result of edit, which gets the rest of the line. The file
// is changed in place, because it is mounted in a container. A missing file is no error.
func editLines(path string, prefix []byte, edit func(rest []byte) []byte) (changed bool, err error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	text, err := io.ReadAll(io.LimitReader(f, maxHosts+1))
	if err != nil || len(text) > maxHosts {
		return false, err
	}
	var edited []byte
	for line := range bytes.Lines(text) {
		if rest, found := bytes.CutPrefix(line, prefix); found {
			line, changed = edit(rest), true
		}
		edited = append(edited, line...)
	}
	if !changed {
		return false, nil
	}
	if _, err := f.WriteAt(edited, 0); err != nil {
		return false, err
	}
	return true, f.Truncate(int64(len(edited)))
}
