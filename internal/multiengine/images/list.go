package images

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/multiengine/fanout"
	"github.com/skep/skep/internal/multiengine/state"
)

// ListOptions select the images of a list.
type ListOptions struct {
	All     bool // include the intermediate images of builds
	Filters apifilter.Args
	Version apiversion.Version
	// SharedSize and Manifests request fields that the cached inventories lack, so each engine
	// is queried.
	SharedSize, Manifests bool
	Identity              bool // of each of the manifests
}

// ListImages returns the images of all engines that answer as a JSON array, newest first. An
// image on several engines is listed once.
func (im *Images) ListImages(ctx context.Context, o ListOptions) ([]byte, error) {
	match, err := newImageMatch(o)
	if err == nil {
		err = im.resolveImageBounds(match)
	}
	if err != nil {
		return nil, err
	}
	counts := im.countContainers(ctx, o)
	var out []byte
	out = append(out, '[')
	for _, img := range im.mergedImages(ctx, o) {
		tags, digests, ok := match.matches(img)
		if !ok {
			continue
		}
		if len(out) > 1 {
			out = append(out, ',')
		}
		out = append(out, withContainers(img.entry(tags, digests, o.Version), counts.of(img))...)
	}
	return append(out, ']', '\n'), nil
}

// Count returns the number of images in a list of all images.
func (im *Images) Count() int { return len(im.mergedImages(context.Background(), ListOptions{})) }

// mergedImages returns the merged images of the selected engines, before other filters are
// applied.
func (im *Images) mergedImages(ctx context.Context, o ListOptions) []*mergedImage {
	engines := im.listedEngines(o)
	sets := make([]engine.ImageSet, len(engines))
	for i, e := range engines {
		sets[i] = e.Images()
	}
	if o.SharedSize || o.Manifests {
		sets = im.fetchImageLists(ctx, o, engines, sets)
	}
	if o.Filters.Contains("node") {
		return mergeImages(sets) // what these engines have, whatever the names mean
	}
	return im.nameOnce(mergeByID(sets))
}

// listedEngines returns the engines that answer, and match the filter node.
func (im *Images) listedEngines(o ListOptions) []*engine.Engine {
	engines := im.cluster.Answering()
	if !o.Filters.Contains("node") {
		return engines
	}
	return slices.DeleteFunc(engines, func(e *engine.Engine) bool { return !state.MatchesNode(o.Filters, e) })
}

// nameOnce changes a list so that each tag is only on the image that it means, and an image of two stores is listed once.
func (im *Images) nameOnce(list []*mergedImage) []*mergedImage {
	byTag := map[string][]*mergedImage{}
	for _, img := range list {
		for _, tag := range img.tags {
			byTag[tag] = append(byTag[tag], img)
		}
	}
	for _, tag := range im.namesOfCopies(list) {
		if _, listed := byTag[tag]; !listed {
			byTag[tag] = nil
		}
	}
	for tag, named := range byTag {
		if len(named) == 1 && im.records.Record(recordKind, recordKey(tag)) == nil {
			continue
		}
		m := im.Meaning(tag)
		shown := ""
		if found, _, err := im.meantHolders(tag); err == nil {
			shown = im.mostTrusted(m.ref, found)[0].image.ID
		}
		i := slices.IndexFunc(list, func(img *mergedImage) bool { return img.ID == shown })
		for _, img := range named {
			twin := i >= 0 && (!m.named || m.is(img.Image)) && sameImage(img.Image, list[i].Image)
			if !twin {
				img.untag(tag)
			}
		}
		if i >= 0 {
			list[i].tags = addNames(list[i].tags, []string{tag})
		}
	}
	return joinSameImages(list)
}

// namesOfCopies returns the recorded names of listed images that have no tag. Copies have none, and can outlast
// their original.
func (im *Images) namesOfCopies(list []*mergedImage) (names []string) {
	untagged := map[string]bool{}
	for _, img := range list {
		if len(img.tags) == 0 {
			untagged[img.ID] = true
		}
	}
	if len(untagged) == 0 {
		return nil
	}
	for _, rec := range im.allRecords() {
		if slices.ContainsFunc(rec.Images, func(image acceptedImage) bool { return untagged[image.ID] }) {
			names = append(names, rec.Name)
		}
	}
	return names
}

// untag removes a tag from the image.
func (i *mergedImage) untag(tag string) {
	i.tags = slices.DeleteFunc(slices.Clone(i.tags), func(t string) bool { return t == tag })
	if len(i.tags) == 0 && i.IDIsManifest {
		i.digests = nil // they only repeat the ID
	}
}

// fetchImageLists queries the engines for their image lists. For an engine that does not
// answer, it uses the cached inventory.
func (im *Images) fetchImageLists(ctx context.Context, o ListOptions, engines []*engine.Engine, known []engine.ImageSet) []engine.ImageSet {
	query := url.Values{"all": {"1"}}
	if o.SharedSize {
		query.Set("shared-size", "1")
	}
	if o.Manifests {
		query.Set("manifests", "1")
	}
	if o.Identity {
		query.Set("identity", "1")
	}
	replies := fanout.Ask(ctx, engines, fanout.AnswerTimeout, func(ctx context.Context, e *engine.Engine) (engine.ImageSet, error) {
		var body []byte
		err := e.Call(ctx, engine.Request{Method: http.MethodGet, Path: "/images/json", Query: query, Version: o.Version}, nil, &body)
		if err != nil {
			return engine.ImageSet{}, err
		}
		return decodeImages(body, e.Identity().ContainerdStore)
	})
	for i, r := range replies {
		if r.Err != nil {
			im.cluster.Config.Logger.Warn("cannot query image sizes and manifests; the list lacks them for this engine", "engine", r.From.Name(), "err", r.Err)
			continue
		}
		known[i] = r.Value
	}
	return known
}

func decodeImages(body []byte, containerdStore bool) (engine.ImageSet, error) {
	raws, err := rawjson.Split(body)
	if err != nil {
		return engine.ImageSet{}, err
	}
	return engine.DecodeImages(raws, containerdStore)
}

// mergedImage is an image merged from the lists of all engines that have it.
type mergedImage struct {
	*engine.Image          // as the first engine with all its layers lists it
	tags, digests []string // from all engines, without <none>
	// leaf reports whether at least one engine has no other image built from this one.
	leaf bool
	// otherIDs has the image's IDs in containerd's store, if it is listed under that of its configuration.
	otherIDs []string
}

// mergeImages merges the image lists of engines, newest first.
func mergeImages(sets []engine.ImageSet) []*mergedImage { return joinSameImages(mergeByID(sets)) }

// mergeByID is like mergeImages, but has an image of two stores twice.
func mergeByID(sets []engine.ImageSet) []*mergedImage {
	byID := map[string]*mergedImage{}
	for _, set := range sets {
		parents := parentIDs(set)
		for _, img := range set.All {
			m := byID[img.ID]
			if m == nil {
				m = &mergedImage{Image: img}
				byID[img.ID] = m
			}
			if m.Incomplete && !img.Incomplete {
				m.Image = img // it has the date, the size and the labels
			}
			m.tags = addNames(m.tags, img.RepoTags)
			m.digests = addNames(m.digests, img.RepoDigests)
			m.leaf = m.leaf || !parents[img.ID]
		}
	}
	return slices.SortedFunc(maps.Values(byID), func(a, b *mergedImage) int {
		return cmp.Or(cmp.Compare(b.Created, a.Created), strings.Compare(a.ID, b.ID))
	})
}

// parentIDs returns the IDs of images that others in the set were built from. It returns nil if
// there are none, as is usual on engines that don't build images.
func parentIDs(set engine.ImageSet) (parents map[string]bool) {
	for _, img := range set.All {
		if img.ParentID != "" {
			if parents == nil {
				parents = map[string]bool{}
			}
			parents[img.ParentID] = true
		}
	}
	return parents
}

func addNames(names, more []string) []string {
	for _, n := range more {
		if !strings.HasPrefix(n, "<none>") && !slices.Contains(names, n) {
			names = append(names, n)
		}
	}
	return names
}

// API versions at which the format of the list changed.
var (
	emptyNamesSince    = apiversion.Version{Major: 1, Minor: 43} // older versions: <none> for missing names
	noVirtualSizeSince = apiversion.Version{Major: 1, Minor: 44} // older versions: VirtualSize, the same as Size
)

// entry returns the image's list entry with the given names. It is usually the engine's own
// JSON, unchanged.
func (i *mergedImage) entry(tags, digests []string, v apiversion.Version) []byte {
	if len(tags)+len(digests) == 0 && v.Less(emptyNamesSince) {
		tags, digests = []string{"<none>:<none>"}, []string{"<none>@<none>"}
	}
	addSize := v.Less(noVirtualSizeSince) && !bytes.Contains(i.Raw, []byte(`"VirtualSize"`))
	sameTags, sameDigests := slices.Equal(tags, i.RepoTags), slices.Equal(digests, i.RepoDigests)
	if sameTags && sameDigests && !addSize {
		return i.Raw
	}
	o, err := rawjson.ParseObject(i.Raw)
	if err != nil { // cannot happen: the list was split into valid objects before
		return i.Raw
	}
	if !sameTags {
		rawjson.Must(o.Set("RepoTags", append([]string{}, tags...)))
	}
	if !sameDigests {
		rawjson.Must(o.Set("RepoDigests", append([]string{}, digests...)))
	}
	if addSize {
		rawjson.Must(o.Set("VirtualSize", i.Size))
	}
	return o.Bytes()
}

// sameSet reports whether a and b are the same response of an engine. Sets are never modified.
func sameSet(a, b engine.ImageSet) bool {
	return len(a.All) == len(b.All) && (len(a.All) == 0 || &a.All[0] == &b.All[0])
}
