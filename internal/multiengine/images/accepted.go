package images

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/skep/skep/internal/docker/engine"
)

// In a swarm, a worker's list of images does not say what a name means for other nodes. A reference
// means an image that the managers have accepted:
//
//   - the ID or digest in the reference itself,
//   - the image of that name on a manager's engine,
//   - or else the image that a manager recorded when a user gave it that name.

// acceptedImage is an image that may be copied to any node.
type acceptedImage struct {
	ID   string
	Size int64 // bytes; 0 if unknown
}

// nameRecord is the record of an image's name in the swarm's state.
type nameRecord struct {
	Name   string
	Images []acceptedImage // one for each image store and platform
	// Pulled is set if the name is that of a registry, where it may mean a newer image by now.
	Pulled bool `json:",omitzero"`
}

const (
	recordKind = "image"
	// recordTimeout bounds the write of a record, and so the delay of a command without a leader.
	recordTimeout = 3 * time.Second
	// maxUnusedRecords is the number of records from which each write also deletes some records of
	// images that no engine has any more; recordsDeletedPerWrite is how many.
	maxUnusedRecords       = 1000
	recordsDeletedPerWrite = 4
)

// recordKey returns the key of a name's record. Tags are case-sensitive, and keys are not.
func recordKey(name string) string {
	sum := sha256.Sum256([]byte(name))
	return hex.EncodeToString(sum[:])
}

// accepted returns the images that a reference means in a swarm, the best first.
func (im *Images) accepted(ref imageRef) (images []acceptedImage) {
	managers := im.cluster.TrustedEngines()
	images = imagesOf(holdersBy(managers, ref.byName))
	if _, digest, pinned := strings.Cut(ref.familiar, "@"); pinned && !containsID(images, digest) {
		return append(images, acceptedImage{ID: digest})
	}
	if len(images) == 0 {
		images = im.recorded(ref)
	}
	if len(images) == 0 {
		images = imagesOf(holdersBy(managers, ref.byID))
	}
	if len(images) == 0 && ref.isID() {
		if found := imagesOf(holdersBy(im.cluster.Engines(), ref.byID)); len(found) == 1 {
			images = []acceptedImage{{ID: found[0].ID}} // without the size, which is a worker's claim
		}
	}
	return images
}

// recorded returns the recorded images of a name, as far as an engine still has them. A pulled image
// counts only while an engine has it under that name.
func (im *Images) recorded(ref imageRef) []acceptedImage {
	var rec nameRecord
	if json.Unmarshal(im.cluster.Config.Swarm.Record(recordKind, recordKey(ref.familiar)), &rec) != nil {
		return nil
	}
	return slices.DeleteFunc(rec.Images, func(a acceptedImage) bool { return !im.isHeld(rec, a) })
}

func (im *Images) isHeld(rec nameRecord, image acceptedImage) bool {
	return slices.ContainsFunc(im.cluster.Engines(), func(e *engine.Engine) bool {
		held := e.Images().ByID(image.ID)
		return held != nil && (!rec.Pulled || e.Images().ByRef(rec.Name) == held)
	})
}

// acceptedHolders returns the answering engines that have an accepted image: under its name or, if
// there are none, without it.
func (im *Images) acceptedHolders(ref imageRef, accepted []acceptedImage) []imageHolder {
	all := im.holders(ref)
	exact := slices.DeleteFunc(slices.Clone(all), func(h imageHolder) bool { return !containsID(accepted, h.image.ID) })
	if len(exact) == 0 {
		return holdersBy(im.cluster.Answering(), func(s engine.ImageSet) *engine.Image { return s.ByID(accepted[0].ID) })
	}
	// It has another ID in the other image store.
	return slices.DeleteFunc(all, func(h imageHolder) bool {
		return !containsID(accepted, h.image.ID) && !sameImage(h.image, exact[0].image)
	})
}

func containsID(images []acceptedImage, id string) bool {
	return slices.ContainsFunc(images, func(a acceptedImage) bool { return a.ID == id })
}

// imagesOf returns the different images of some holders.
func imagesOf(holders []imageHolder) (images []acceptedImage) {
	for _, h := range holders {
		if !containsID(images, h.image.ID) {
			images = append(images, acceptedImage{h.image.ID, h.image.Size})
		}
	}
	return images
}

// mostTrusted returns the holders of an image that should answer for it: trusted engines, or else
// those with an accepted image, or else all.
func (im *Images) mostTrusted(ref imageRef, holders []imageHolder) []imageHolder {
	if !im.cluster.InSwarm() {
		return holders
	}
	if trusted := im.trusted(holders); len(trusted) > 0 {
		return trusted
	}
	accepted := im.accepted(ref)
	some := slices.DeleteFunc(slices.Clone(holders), func(h imageHolder) bool { return !containsID(accepted, h.image.ID) })
	if len(some) > 0 {
		return some
	}
	return holders
}

// trusted returns the holders whose engines are trusted.
func (im *Images) trusted(holders []imageHolder) []imageHolder {
	return slices.DeleteFunc(slices.Clone(holders), func(h imageHolder) bool { return !im.cluster.Trusted(h.Engine) })
}

// trustedFirst returns the holders with trusted engines, followed by the others.
func (im *Images) trustedFirst(holders []imageHolder) []imageHolder {
	var trusted, others []imageHolder
	for _, h := range holders {
		if im.cluster.Trusted(h.Engine) {
			trusted = append(trusted, h)
		} else {
			others = append(others, h)
		}
	}
	return append(trusted, others...)
}

// record stores the images that a name means in a swarm, or deletes its record if there are none.
// A failure is only logged: a copy that needs the record fails with the remedy.
func (im *Images) record(ctx context.Context, rec nameRecord) {
	name := FamiliarName(rec.Name)
	if !im.cluster.InSwarm() || name == "" {
		return
	}
	var value []byte
	rec.Name = name
	if len(rec.Images) > 0 {
		value, _ = json.Marshal(rec) // cannot fail
	}
	if slices.Equal(value, im.cluster.Config.Swarm.Record(recordKind, recordKey(name))) {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordTimeout)
	defer cancel()
	if err := im.writeRecord(ctx, recordKey(name), value); err != nil {
		im.cluster.Config.Logger.Warn("cannot record an image; it is copied only while a manager has it", "image", name, "err", err)
		return
	}
	im.deleteUnusedRecords(ctx)
}

func (im *Images) writeRecord(ctx context.Context, key string, value []byte) error {
	return im.cluster.Config.Swarm.UpdateRecord(ctx, recordKind, key, func([]byte) ([]byte, error) { return value, nil })
}

// deleteUnusedRecords deletes some records of images that no engine has, such as pruned ones.
func (im *Images) deleteUnusedRecords(ctx context.Context) {
	all := im.cluster.Config.Swarm.Records(recordKind)
	if len(all) <= maxUnusedRecords {
		return
	}
	deleted := 0
	for key, value := range all {
		var rec nameRecord
		_ = json.Unmarshal(value, &rec) // an invalid record has no name, and is deleted
		if slices.ContainsFunc(rec.Images, func(a acceptedImage) bool { return im.isHeld(rec, a) }) {
			continue
		}
		if deleted++; im.writeRecord(ctx, key, nil) != nil || deleted == recordsDeletedPerWrite {
			return
		}
	}
}

// recordTrusted records the images that trusted engines have under a name, if they have any.
func (im *Images) recordTrusted(ctx context.Context, rec nameRecord) {
	rec.Images = imagesOf(holdersBy(im.cluster.TrustedEngines(), parseImageRef(rec.Name).byName))
	if len(rec.Images) > 0 {
		im.record(ctx, rec)
	}
}

// RecordBuilt records the names that a trusted engine has gained since it had the images before.
func (im *Images) RecordBuilt(ctx context.Context, e *engine.Engine, before engine.ImageSet) {
	if !im.cluster.InSwarm() || !im.cluster.Trusted(e) {
		return
	}
	for _, img := range e.Images().All {
		for _, tag := range img.RepoTags {
			old := before.ByRef(tag)
			if old == nil || old.ID != img.ID {
				pulled := !idIsManifest(img) && len(parseImageRef(tag).registryDigests(img)) > 0
				im.record(ctx, nameRecord{Name: tag, Images: []acceptedImage{{img.ID, img.Size}}, Pulled: pulled})
			}
		}
	}
}

// RecordCommit reads the images of an engine after a commit with this query, and accepts the new one.
func (im *Images) RecordCommit(ctx context.Context, e *engine.Engine, query url.Values) {
	im.cluster.RefreshImages(ctx, e)
	if made := parseImageRef(newName(query)).byName(e.Images()); made != nil {
		// Without the size, which may be a worker's claim.
		im.record(ctx, nameRecord{Name: newName(query), Images: []acceptedImage{{ID: made.ID}}})
	}
}

// newName returns the name that an import, a tag or a commit gives to an image, or "".
func newName(query url.Values) string {
	repo, tag := query.Get("repo"), query.Get("tag")
	if repo == "" || tag == "" {
		return repo
	}
	return repo + ":" + tag
}
