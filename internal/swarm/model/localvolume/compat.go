package localvolume

import (
	"maps"
	"slices"
)

// This file has the stored forms that 0.5.0 reads. It keeps older copies in three lists, for which Record.Copies stands here.

// storedRecord has the renamed copies in a list of their own, because each entry of "copies" counts as mountable.
type storedRecord struct {
	Record
	Renamed []Copy `json:"renamed,omitempty"`
}

func split(r *Record) storedRecord {
	stored := storedRecord{Record: *r}
	stored.Copies = r.Mountable()
	stored.Renamed = slices.DeleteFunc(slices.Clone(r.Copies), func(c Copy) bool { return !c.IsRenamed })
	return stored
}

func (s *storedRecord) join() *Record {
	for _, c := range s.Renamed {
		c.IsRenamed = true
		s.Copies = append(s.Copies, c)
	}
	return &s.Record
}

// storedVolumes is the stored form of the volumes of a Failover.
type storedVolumes struct {
	// Places has the volumes as its keys. A leader of 0.5.0 fills in the places of their copies from the records, and deletes
	// the keys of those that are gone.
	Places map[string]string `json:"copies,omitempty"`
	// IsInRecords is unset if an earlier version has kept the new name of a copy only in Places.
	IsInRecords bool `json:"isInRecords,omitempty"`
}

// Volumes returns the outermost volumes of which the failover may have lost writes, sorted.
func (f *Failover) Volumes() []string { return slices.Sorted(maps.Keys(f.Places)) }

// SetVolumes sets the result of Volumes.
func (f *Failover) SetVolumes(names []string) {
	f.storedVolumes = storedVolumes{Places: map[string]string{}, IsInRecords: true}
	for _, name := range names {
		f.Places[name] = ""
	}
}
