package simengine

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/distribution/reference"
)

// Image is an image of an engine.
type Image struct {
	// ID is derived from the tags if it is empty, so that an image with the same name has the same
	// ID on every engine, as if all had pulled it.
	ID       string
	ParentID string
	Tags     []string
	Digests  []string
	Created  int64 // seconds since the epoch; 0 for an increasing time
	Size     int64 // bytes; default 4,000,000
	Labels   map[string]string
	Extra    map[string]any // additional fields in lists
}

// imagesMade is the creation time of the images in the simulated registry.
const imagesMade = 1_700_000_000

func (i *Image) named(ref string) bool {
	if name, digest, ok := strings.Cut(ref, "@"); ok && withTag(name) == name { // a digest overrides a tag
		ref = name[:strings.LastIndexByte(name, ':')] + "@" + digest
	}
	return slices.Contains(i.Tags, withTag(ref)) || slices.Contains(i.Digests, ref)
}

func (i *Image) untag(name string) {
	i.Tags = slices.DeleteFunc(slices.Clone(i.Tags), func(t string) bool { return t == name })
}

// withTag adds the default tag, like an engine.
func withTag(ref string) string {
	ref = strings.TrimPrefix(strings.TrimPrefix(ref, "docker.io/"), "library/")
	if strings.Contains(ref, "@") || strings.Contains(ref[strings.LastIndex(ref, "/")+1:], ":") {
		return ref
	}
	return ref + ":latest"
}

// AddImage adds an image and returns its ID. Tags are moved from other images.
func (e *Engine) AddImage(i Image) string {
	e.mu.Lock()
	defer e.mu.Unlock()
	id := e.addImage(i).ID
	e.emit("image", "load", id, map[string]string{"name": strings.Join(i.Tags, " ")})
	return id
}

// addImage is AddImage without an event; mu must be held, or the engine not shared yet.
func (e *Engine) addImage(i Image) *Image {
	if i.ID == "" {
		i.ID = "sha256:" + e.newID()
		if len(i.Tags) > 0 {
			sum := sha256.Sum256([]byte(strings.Join(i.Tags, " ")))
			i.ID = "sha256:" + hex.EncodeToString(sum[:])
		}
	}
	if i.Created == 0 {
		i.Created = e.nextSecond()
	}
	i.Size = cmp.Or(i.Size, 4_000_000)
	old := (*Image)(nil)
	for _, other := range e.images {
		if other.ID == i.ID {
			old = other
			continue
		}
		for _, tag := range i.Tags {
			other.untag(tag)
		}
	}
	if old == nil {
		e.images = append(e.images, &i)
		return &i
	}
	tags := slices.Clone(old.Tags)
	for _, tag := range i.Tags {
		if !slices.Contains(tags, tag) {
			tags = append(tags, tag)
		}
	}
	i.Tags = tags
	*old = i
	return old
}

// nextSecond returns an increasing time for objects without one; mu must be held.
func (e *Engine) nextSecond() int64 {
	e.created++
	return imagesMade + int64(e.created)
}

// Publish makes an image available for pulls on this engine.
func (e *Engine) Publish(i Image) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.registry == nil {
		e.registry = map[string]Image{}
	}
	for _, name := range slices.Concat(i.Digests, i.Tags) {
		e.registry[name] = i
	}
}

// Images returns the engine's images by ID.
func (e *Engine) Images() map[string]Image {
	e.mu.Lock()
	defer e.mu.Unlock()
	out := make(map[string]Image, len(e.images))
	for _, i := range e.images {
		out[i.ID] = *i
	}
	return out
}

// Image returns the image with this name or ID, and whether it exists.
func (e *Engine) Image(ref string) (Image, bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if i := e.findImage(ref); i != nil {
		return *i, true
	}
	return Image{}, false
}

// HasImage reports whether the engine has the image with this name or ID.
func (e *Engine) HasImage(ref string) bool {
	_, ok := e.Image(ref)
	return ok
}

// findImage returns the image with this name, ID or unique ID prefix; mu must be held.
func (e *Engine) findImage(ref string) *Image {
	if n := slices.IndexFunc(e.images, func(i *Image) bool { return i.named(ref) || i.ID == ref }); n >= 0 {
		return e.images[n]
	}
	var found *Image
	for _, i := range e.images {
		if len(ref) >= 4 && strings.HasPrefix(strings.TrimPrefix(i.ID, "sha256:"), strings.TrimPrefix(ref, "sha256:")) {
			if found != nil {
				return nil
			}
			found = i
		}
	}
	return found
}

func (i *Image) entry() map[string]any {
	entry := map[string]any{
		"Id": i.ID, "ParentId": i.ParentID, "RepoTags": append([]string{}, i.Tags...), "RepoDigests": append([]string{}, i.Digests...), "Created": i.Created,
		"Size": i.Size, "SharedSize": -1, "Containers": -1, "Labels": orEmpty(i.Labels),
	}
	maps.Copy(entry, i.Extra)
	return entry
}

// orEmpty returns an empty map for nil, because JSON would be null otherwise.
func orEmpty(m map[string]string) map[string]string {
	if m == nil {
		return map[string]string{}
	}
	return m
}

func (e *Engine) routeImage(w http.ResponseWriter, r *http.Request, rest string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	ref, verb := rest, ""
	if n := strings.LastIndex(rest, "/"); n >= 0 && slices.Contains([]string{"json", "history", "tag"}, rest[n+1:]) {
		ref, verb = rest[:n], rest[n+1:]
	}
	get, post := r.Method == http.MethodGet, r.Method == http.MethodPost
	switch {
	case get && rest == "json":
		e.listImages(w, r.URL.Query())
	case post && rest == "create":
		e.pull(w, r.URL.Query())
	case post && rest == "prune":
		e.pruneImages(w)
	case get && verb == "json":
		e.withImage(w, ref, func(i *Image) {
			writeJSON(w, http.StatusOK, map[string]any{
				"Id": i.ID, "RepoTags": append([]string{}, i.Tags...), "RepoDigests": append([]string{}, i.Digests...), "Created": time.Unix(i.Created, 0).UTC().Format(time.RFC3339Nano),
				"Author": e.cfg.Name, "Architecture": "amd64", "Os": e.cfg.OSType, "Size": i.Size, "Config": map[string]any{},
			})
		})
	case get && verb == "history":
		e.withImage(w, ref, func(i *Image) {
			writeJSON(w, http.StatusOK, []map[string]any{{"Id": i.ID, "Created": i.Created, "CreatedBy": e.cfg.Name, "Tags": i.Tags, "Size": i.Size, "Comment": ""}})
		})
	case post && verb == "tag":
		e.withImage(w, ref, func(i *Image) { e.tagImage(w, r.URL.Query(), i) })
	case r.Method == http.MethodDelete:
		e.withImage(w, rest, func(i *Image) { e.deleteImage(w, r.URL.Query(), i, rest) })
	default:
		e.notSimulated(w, r)
	}
}

func (e *Engine) withImage(w http.ResponseWriter, ref string, do func(*Image)) {
	if i := e.findImage(ref); i != nil {
		do(i)
		return
	}
	fail(w, http.StatusNotFound, "No such image: "+ref)
}

func (e *Engine) listImages(w http.ResponseWriter, query url.Values) {
	f, ok := readFilters(w, query, "reference", "dangling", "label")
	if !ok {
		return
	}
	all, _ := strconv.ParseBool(query.Get("all"))
	parents := map[string]bool{}
	for _, i := range e.images {
		parents[i.ParentID] = true
	}
	list := []map[string]any{}
	for _, i := range e.images {
		dangling := len(i.Tags)+len(i.Digests) == 0
		fits := f.any("reference", func(v string) bool {
			return i.named(v) || slices.ContainsFunc(i.Tags, func(t string) bool { return strings.HasPrefix(t, v+":") })
		}) && f.any("dangling", func(v string) bool { return (v == "true" || v == "1") == dangling }) && f.labels(i.Labels)
		if fits && (all || !dangling || !parents[i.ID]) {
			list = append(list, i.entry())
		}
	}
	writeJSON(w, http.StatusOK, list)
}

func (e *Engine) tagImage(w http.ResponseWriter, query url.Values, i *Image) {
	name := query.Get("repo")
	if tag := query.Get("tag"); tag != "" {
		name += ":" + tag
	}
	if _, err := reference.ParseNormalizedNamed(name); err != nil {
		fail(w, http.StatusBadRequest, fmt.Sprintf("invalid reference format: %q", name))
		return
	}
	if name = withTag(name); !slices.Contains(i.Tags, name) {
		for _, other := range e.images { // a name refers to one image
			other.untag(name)
		}
		i.Tags = append(slices.Clone(i.Tags), name)
	}
	e.emit("image", "tag", i.ID, map[string]string{"name": name})
	w.WriteHeader(http.StatusCreated)
}

// published returns the image with this name in the simulated registry. It always exists unless the
// engine is Empty; mu must be held.
func (e *Engine) published(ref string) (Image, bool) {
	i, ok := e.registry[ref]
	if !ok && !e.cfg.Empty {
		return Image{Tags: []string{ref}, Created: imagesMade}, true
	}
	return i, ok
}

// madeUpImage returns what a pull gets for a name that no test has published. Its digest is its ID backwards, so a
// pull by that digest gets the same image.
func madeUpImage(ref string) Image {
	backwards := func(digest string) string {
		digits := []byte(strings.TrimPrefix(digest, "sha256:"))
		slices.Reverse(digits)
		return "sha256:" + string(digits)
	}
	if _, digest, pinned := strings.Cut(ref, "@"); pinned {
		return Image{ID: backwards(digest), Digests: []string{ref}, Created: imagesMade}
	}
	id := fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(ref)))
	repository := ref[:strings.LastIndexByte(ref, ':')]
	return Image{ID: id, Tags: []string{ref}, Digests: []string{repository + "@" + backwards(id)}, Created: imagesMade}
}

// distribution returns the registry's information about an image.
func (e *Engine) distribution(w http.ResponseWriter, ref string) {
	e.mu.Lock()
	i, _ := e.published(withTag(ref))
	e.mu.Unlock()
	digest := "sha256:0"
	if len(i.Digests) > 0 {
		_, digest, _ = strings.Cut(i.Digests[0], "@")
	}
	writeJSON(w, http.StatusOK, map[string]any{"Descriptor": map[string]any{"digest": digest}, "Platforms": nil})
}

// pull adds an image from the simulated registry.
func (e *Engine) pull(w http.ResponseWriter, query url.Values) {
	from, tag := query.Get("fromImage"), query.Get("tag")
	if from == "" {
		fail(w, http.StatusNotImplemented, "engine "+e.cfg.Name+" is simulated and imports no images; use a real Docker Engine")
		return
	}
	ref := from
	if tag != "" {
		separator := ":"
		if strings.Contains(tag, ":") {
			separator = "@"
		}
		ref += separator + tag
	}
	if _, err := reference.ParseNormalizedNamed(ref); err != nil {
		fail(w, http.StatusBadRequest, fmt.Sprintf("invalid reference format: %q", ref))
		return
	}
	ref = withTag(ref)
	published, ok := e.published(ref)
	if !ok {
		fail(w, http.StatusNotFound, "pull access denied for "+from+", repository does not exist or may require 'docker login'")
		return
	}
	if _, known := e.registry[ref]; !known {
		published = madeUpImage(ref)
	}
	i := e.addImage(published)
	e.emit("image", "pull", ref, map[string]string{"name": ref})
	w.Header().Set("Content-Type", "application/json")
	digest := i.ID
	if len(published.Digests) > 0 {
		_, digest, _ = strings.Cut(published.Digests[0], "@")
	}
	for _, message := range []map[string]any{
		{"status": "Pulling from " + from, "id": tag},
		{"status": "Downloading", "id": "layer1", "progressDetail": map[string]int{"current": 1, "total": 2}, "progress": "[=> ]"},
		{"status": "Pull complete", "id": "layer1", "progressDetail": map[string]int{}},
		{"status": "Digest: " + digest},
		{"status": "Status: Downloaded newer image for " + ref},
	} {
		_ = json.NewEncoder(w).Encode(message) // errors only mean that the client has disconnected
	}
}

// deleteImage removes one of several names, or the image with its last name.
func (e *Engine) deleteImage(w http.ResponseWriter, query url.Values, i *Image, ref string) {
	name := withTag(ref)
	force, _ := strconv.ParseBool(query.Get("force"))
	switch tagged := slices.Contains(i.Tags, name); {
	case tagged && len(i.Tags) > 1:
		i.untag(name)
		e.emit("image", "untag", i.ID, map[string]string{"name": name})
		writeJSON(w, http.StatusOK, []map[string]string{{"Untagged": name}})
		return
	case !tagged && len(i.Tags) > 1 && !force:
		fail(w, http.StatusConflict, "conflict: unable to delete "+ref+" (must be forced) - image is referenced in multiple repositories")
		return
	}
	for _, c := range e.containers {
		if c.imageID == i.ID && !force {
			fail(w, http.StatusConflict, fmt.Sprintf("conflict: unable to remove repository reference %q (must force) - container %s is using its referenced image %s", ref, short(c.id), short(i.ID)))
			return
		}
	}
	answers := []map[string]string{}
	for _, t := range i.Tags {
		answers = append(answers, map[string]string{"Untagged": t})
	}
	e.dropImage(i)
	writeJSON(w, http.StatusOK, append(answers, map[string]string{"Deleted": i.ID}))
}

// short returns an ID in the short format.
func short(id string) string {
	id = strings.TrimPrefix(id, "sha256:")
	return id[:min(12, len(id))]
}

func (e *Engine) dropImage(i *Image) {
	e.images = slices.DeleteFunc(e.images, func(other *Image) bool { return other == i })
	e.emit("image", "delete", i.ID, map[string]string{"name": i.ID})
}

// pruneImages removes all images without a name.
func (e *Engine) pruneImages(w http.ResponseWriter) {
	items, space := []map[string]string{}, int64(0)
	for _, i := range slices.Clone(e.images) {
		if len(i.Tags)+len(i.Digests) == 0 {
			e.dropImage(i)
			items, space = append(items, map[string]string{"Deleted": i.ID}), space+i.Size
		}
	}
	writeJSON(w, http.StatusOK, map[string]any{"ImagesDeleted": items, "SpaceReclaimed": space})
}
