package images

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/skep/skep/internal/docker/engine"
)

// nameRecord says which image a user last gave a name. A swarm stores it; otherwise it is in memory.
type nameRecord struct {
	Name   string
	Images []acceptedImage // one for each image store and platform
	// Pulled is set if the name is that of a registry, where it may mean a newer image by now.
	Pulled bool `json:",omitzero"`

	// Records of older releases lack the following fields.

	At time.Time `json:",omitzero"`
	// Seen has the ID that each trusted engine had under the name at that time, or "", by the engine's
	// ID. An engine with another ID has got it later. Engines that did not answer are left out, because they may have
	// had another ID already. If none of the others had the image, it also has one engine that did.
	Seen map[string]string `json:",omitzero"`
	// Stale has the IDs of other images that had the name at that time.
	Stale []string `json:",omitzero"`
	// Digest is the one that the image had in the name's repository at that time, if that is known.
	Digest string `json:",omitzero"`
	// MayBePushed is set for a build in containerd's store. There, `docker build --push` leaves no trace on the engine.
	MayBePushed bool `json:",omitzero"`
}

// acceptedImage is an image that may be copied to any node.
type acceptedImage struct {
	ID   string
	Size int64 // bytes; 0 if unknown
}

const (
	recordKind = "image"
	// recordTimeout bounds the write of a record, and so the delay of a command without a leader.
	recordTimeout = 3 * time.Second
	// maxUnusedRecords is the number of records from which each write also deletes some records of
	// images that no engine has any more; recordsDeletedPerWrite is how many.
	maxUnusedRecords       = 1000
	recordsDeletedPerWrite = 4
	// maxStale bounds nameRecord.Stale, which workers contribute to.
	maxStale = 16
)

// recordStore is the part of state.Swarm that keeps records.
type recordStore interface {
	Record(kind, key string) []byte
	Records(kind string) map[string][]byte
	UpdateRecord(ctx context.Context, kind, key string, change func(old []byte) ([]byte, error)) error
}

// recordKey returns the key of a name's record. Tags are case-sensitive, and keys are not.
func recordKey(name string) string {
	sum := sha256.Sum256([]byte(name))
	return hex.EncodeToString(sum[:])
}

// recordOf returns the record of a name, which is zero if there is none.
func (im *Images) recordOf(ref imageRef) (rec nameRecord) {
	if json.Unmarshal(im.records.Record(recordKind, recordKey(ref.familiar)), &rec) != nil {
		return nameRecord{}
	}
	return rec
}

// allRecords returns the valid records.
func (im *Images) allRecords() (all []nameRecord) {
	for _, value := range im.records.Records(recordKind) {
		var rec nameRecord
		if json.Unmarshal(value, &rec) == nil {
			all = append(all, rec)
		}
	}
	return all
}

// recordOn records that these engines have just got an image under a name. The image is read from
// the trusted ones.
func (im *Images) recordOn(ctx context.Context, rec nameRecord, on []*engine.Engine) {
	rec.Images = imagesOf(im.trusted(holdersBy(on, parseImageRef(rec.Name).byName)))
	if len(rec.Images) > 0 {
		im.record(ctx, rec, on)
	}
}

// record stores the images that a name means, or deletes its record if there are none. on are the
// engines that have just got the name. A failure is only logged: the engines then decide.
func (im *Images) record(ctx context.Context, rec nameRecord, on []*engine.Engine) {
	ref := parseImageRef(rec.Name)
	if ref.familiar == "" {
		return
	}
	var value []byte
	if len(rec.Images) > 0 {
		rec.Name, rec.At = ref.familiar, time.Now()
		im.noteEngines(&rec, ref, on)
		value, _ = json.Marshal(rec) // cannot fail
	} else if im.recordOf(ref).Name == "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordTimeout)
	defer cancel()
	if err := im.writeRecord(ctx, recordKey(ref.familiar), value); err != nil {
		im.cluster.Config.Logger.Error("cannot record an image; it is copied only while a manager has it",
			"image", ref.familiar, "err", err)
		return
	}
	im.deleteUnusedRecords(ctx)
}

// noteEngines adds to a record what the engines have under its name now.
func (im *Images) noteEngines(rec *nameRecord, ref imageRef, on []*engine.Engine) {
	rec.Seen = map[string]string{}
	for _, e := range im.cluster.TrustedEngines() {
		if id := inventoryID(e); id != "" && e.Answers() {
			rec.Seen[id] = ""
		}
	}
	located := false
	for _, h := range im.trustedFirst(holdersBy(im.cluster.Engines(), ref.byName)) {
		meant, trusted := containsID(rec.Images, h.image.ID), im.cluster.Trusted(h.Engine)
		if id := inventoryID(h.Engine); id != "" && (trusted && h.Answers() || meant && !located) {
			rec.Seen[id], located = h.image.ID, located || meant
		}
		if meant && trusted && rec.Digest == "" {
			rec.Digest = ref.provenDigest(h.image)
		}
		stale := !meant && !slices.Contains(on, h.Engine) && isImageID(h.image.ID)
		if stale && len(rec.Stale) < maxStale && !slices.Contains(rec.Stale, h.image.ID) {
			rec.Stale = append(rec.Stale, h.image.ID)
		}
	}
}

// inventoryID returns the ID of an engine, or "" if its images are not known.
func inventoryID(e *engine.Engine) string {
	id, s := e.Identity(), e.State()
	if id == nil || s == engine.Pending || s == engine.Disconnected {
		return ""
	}
	return id.ID
}

// inForce reports whether the image of a record may still exist under its name.
func (im *Images) inForce(rec nameRecord) bool {
	held := func(image acceptedImage) bool { return im.isHeld(rec, image) }
	return slices.ContainsFunc(rec.Images, held) || im.awaitedNode(rec) != ""
}

// isHeld reports whether an engine has an image under the name of its record. In a swarm, a copy
// without any name also counts, unless the image was pulled.
func (im *Images) isHeld(rec nameRecord, image acceptedImage) bool {
	copyCounts := im.cluster.InSwarm() && !rec.Pulled
	return slices.ContainsFunc(im.cluster.Engines(), func(e *engine.Engine) bool {
		set := e.Images()
		held := set.ByID(image.ID)
		return held != nil && (set.ByRef(rec.Name) == held || copyCounts && shortTag(held.RepoTags) == "")
	})
}

// awaitedNode returns the ID of a node that had the image of a record, and that this manager has
// not reached since its start, or "".
func (im *Images) awaitedNode(rec nameRecord) string {
	if !im.cluster.InSwarm() {
		return ""
	}
	for _, node := range slices.Sorted(maps.Keys(rec.Seen)) {
		known := func(e *engine.Engine) bool { return inventoryID(e) == node }
		if !containsID(rec.Images, rec.Seen[node]) || slices.ContainsFunc(im.cluster.Engines(), known) {
			continue
		}
		if im.cluster.Config.Swarm.HasNode(node) {
			return node
		}
	}
	return ""
}

func (im *Images) writeRecord(ctx context.Context, key string, value []byte) error {
	return im.records.UpdateRecord(ctx, recordKind, key, func([]byte) ([]byte, error) { return value, nil })
}

// deleteUnusedRecords deletes some records of images that no engine has, such as pruned ones.
func (im *Images) deleteUnusedRecords(ctx context.Context) {
	all := im.records.Records(recordKind)
	if len(all) <= maxUnusedRecords {
		return
	}
	deleted := 0
	for key, value := range all {
		var rec nameRecord
		_ = json.Unmarshal(value, &rec) // an invalid record has no name, and is deleted
		if im.inForce(rec) {
			continue
		}
		if deleted++; im.writeRecord(ctx, key, nil) != nil || deleted == recordsDeletedPerWrite {
			return
		}
	}
}

// memoryRecords is a recordStore for records of one kind. The zero value is ready to use.
type memoryRecords struct {
	mu    sync.Mutex
	byKey map[string][]byte // guarded by mu
}

func (s *memoryRecords) Record(_, key string) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byKey[key]
}

func (s *memoryRecords) Records(string) map[string][]byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.byKey)
}

func (s *memoryRecords) UpdateRecord(_ context.Context, _, key string, change func([]byte) ([]byte, error)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	value, err := change(s.byKey[key])
	switch {
	case err != nil:
		return err
	case value == nil:
		delete(s.byKey, key)
	case s.byKey == nil:
		s.byKey = map[string][]byte{key: value}
	default:
		s.byKey[key] = value
	}
	return nil
}
