package ingress

import (
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/skep/skep/internal/lib/durable"
)

// record is an entry of Config.File. With it, the order in which programs start does not decide a conflict anew.
type record struct {
	Port
	Program addresses `json:",omitempty"` // see conflict.reserved
	Service string    `json:",omitempty"` // see Ingress.kept
}

// Restore reads Config.File. forwarded has the ports that the kernel still forwards for the previous process,
// with their addresses; nil means all. It must be called before Run and before tasks are added.
func (i *Ingress) Restore(forwarded map[Port][]netip.Addr) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.inherited = maps.Clone(forwarded)
	data, err := os.ReadFile(i.file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := json.Unmarshal(data, &i.saved); err != nil {
		return err
	}
	for _, r := range i.saved {
		if r.Service != "" {
			i.kept[r.Port] = r.Service
		}
		c := &conflict{reserved: map[netip.Addr]time.Time{}}
		for _, a := range r.Program {
			c.reserved[a] = time.Now().Add(bootTime)
		}
		i.conflicts[r.Port] = c
		delete(i.inherited, r.Port) // it may have been forwarded only while the program restarted
	}
	i.recheck()
	i.problemsChanged.Notify()
	return nil
}

// records returns what Config.File should contain. i.mu is held.
func (i *Ingress) records() (all []record) {
	ports := slices.AppendSeq(slices.Collect(maps.Keys(i.conflicts)), maps.Keys(i.kept))
	slices.SortFunc(ports, Port.compare)
	for _, at := range slices.Compact(ports) {
		all = append(all, record{at, i.conflicts[at].held(), i.kept[at]})
	}
	return all
}

// save writes Config.File if the records have changed. Only Run calls it.
func (i *Ingress) save(all []record) error {
	if i.file == "" || slices.EqualFunc(all, i.saved, record.equal) {
		return nil
	}
	data, err := json.Marshal(all)
	if err != nil {
		return err
	}
	if err := durable.WriteFile(i.file, data, 0o600); err != nil {
		return err
	}
	i.saved = all
	return nil
}

func (r record) equal(other record) bool {
	return r.Port == other.Port && r.Service == other.Service && slices.Equal(r.Program, other.Program)
}
