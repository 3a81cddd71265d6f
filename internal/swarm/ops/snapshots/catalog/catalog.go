// Package catalog is the format of snapshots in a repository of restic.
//
// A stack's snapshot consists of files, each in one of restic's snapshots: its parts, and a manifest that is written last.
// No name of a part is used twice, so a part that a failure has cut belongs to no manifest. The tags of a manifest name
// its parts, so one list shows which snapshots are complete.
//
// The tags also have restic's IDs of the trees of these parts. `restic repair snapshots` cuts damaged data out of a file,
// and keeps its name and its tags. Only the ID of its tree shows that such a part is no longer the one that was saved.
package catalog

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skep/skep/internal/lib/restic"
	"github.com/skep/skep/internal/swarm/model/snapshot"
)

const (
	// hostPrefix and the ID of a swarm are restic's host of all that the swarm saves, whichever manager does it.
	hostPrefix = "skep-"

	manifestTag = "skep-manifest"
	partTag     = "skep-part"
	swarmTag    = "skep-swarm"
	// unfinishedTag has the name of a stack; see MarkUnfinished.
	unfinishedTag = "unfinished"
)

// Catalog is a repository, as one swarm uses it. It reads the snapshots of all swarms, and saves as its own.
// A copy of a Catalog is independent of the original.
type Catalog struct {
	*restic.Client
	Swarm string
	// Entries has the complete snapshots at the time of the last Load, the oldest first.
	Entries []*Entry

	stored []restic.Snapshot
	parts  map[string]restic.Snapshot // by file
}

// Entry is a complete snapshot of a stack.
type Entry struct {
	snapshot.Summary
	manifest restic.Snapshot
}

// Load reads the list of snapshots.
func (c *Catalog) Load(ctx context.Context) error {
	stored, err := c.Snapshots(ctx)
	if err != nil {
		return err
	}
	c.index(stored)
	return nil
}

func (c *Catalog) index(stored []restic.Snapshot) {
	c.stored = stored
	c.Entries = nil
	c.parts = map[string]restic.Snapshot{}
	for _, s := range c.stored {
		// Without --forget, a repair leaves the part, and adds a shortened one with this tag.
		if slices.Contains(s.Tags, partTag) && !slices.Contains(s.Tags, "repaired") && fileOf(s) != "" {
			c.parts[fileOf(s)] = s
		}
	}
	for _, s := range c.stored {
		if e := entryOf(s); e != nil && c.hasParts(tagsOf(s)) {
			c.Entries = append(c.Entries, e)
		}
	}
	slices.SortStableFunc(c.Entries, func(a, b *Entry) int { return a.Time.Compare(b.Time) })
}

// entryOf returns the entry for one of restic's snapshots, or nil if that is no manifest.
func entryOf(s restic.Snapshot) *Entry {
	tags := tagsOf(s)
	if !tags.Has(manifestTag) || fileOf(s) == "" {
		return nil
	}
	e := &Entry{manifest: s, Summary: snapshot.Summary{
		ID: tags.Get("id"), Stack: tags.Get("stack"), Swarm: strings.TrimPrefix(s.Hostname, hostPrefix),
		Managers: slices.Sorted(slices.Values(tags["manager"])), Incomplete: tags.Has("incomplete"),
	}}
	if err := e.Time.UnmarshalText([]byte(tags.Get("time"))); err != nil {
		return nil
	}
	e.Size, _ = strconv.ParseInt(tags.Get("size"), 10, 64) // it is only shown
	return e
}

// hasParts reports whether the repository has each part that the tags of a manifest name, as it was saved. A stored manifest
// may name no trees.
func (c *Catalog) hasParts(tags url.Values) bool {
	for _, file := range tags["needs"] {
		part, exists := c.parts[file]
		if !exists || tags.Has("tree") && !slices.Contains(tags["tree"], shortTree(part)) {
			return false
		}
	}
	return true
}

func shortTree(part restic.Snapshot) string { return fmt.Sprintf("%.16s", part.Tree) }

func fileOf(s restic.Snapshot) string { return strings.TrimPrefix(strings.Join(s.Paths, ""), "/") }

// tagsOf returns the values of the tags NAME=VALUE. They are escaped as in the query of a URL.
func tagsOf(s restic.Snapshot) url.Values {
	tags, _ := url.ParseQuery(strings.Join(s.Tags, "&")) // it skips the tags of users that it cannot read
	return tags
}

// ByID returns the snapshot of any swarm with an ID, or nil.
func (c *Catalog) ByID(id string) *Entry {
	if i := slices.IndexFunc(c.Entries, func(e *Entry) bool { return e.ID == id }); i >= 0 {
		return c.Entries[i]
	}
	return nil
}

// Newest returns the newest snapshot that a swarm has made of a stack, or nil.
func (c *Catalog) Newest(swarm, stack string) *Entry {
	for _, e := range slices.Backward(c.Entries) {
		if e.Swarm == swarm && e.Stack == stack {
			return e
		}
	}
	return nil
}

// OtherHosts returns restic's hosts of the snapshots that other programs than skep have made, sorted.
func (c *Catalog) OtherHosts() []string {
	isOwnTag := func(tag string) bool { return tag == manifestTag || tag == partTag || tag == swarmTag }
	var hosts []string
	for _, s := range c.stored {
		if !slices.ContainsFunc(s.Tags, isOwnTag) {
			hosts = append(hosts, s.Hostname)
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// Manifest reads the manifest of a snapshot.
func (c *Catalog) Manifest(ctx context.Context, e *Entry) (*Manifest, error) {
	text, err := c.Ask(ctx, "dump", "--quiet", "--no-lock", e.manifest.ID, e.manifest.Paths[0])
	if err != nil {
		return nil, err
	}
	m := new(Manifest)
	if json.Unmarshal(text, m) != nil || m.Version != version || m.Stack != e.Stack { // the error could quote a secret
		return nil, fmt.Errorf("snapshot %s is damaged, or needs a newer version of skep", e.ID)
	}
	return m, nil
}

// ReadPart writes a file of a snapshot.
func (c *Catalog) ReadPart(ctx context.Context, file string, to io.Writer) error {
	part, found := c.parts[file]
	if !found {
		return fmt.Errorf("the repository has no file %s", file)
	}
	return c.Dump(ctx, part, to)
}

// DataFile returns the name of the file with the data of a snapshot's home number i.
func DataFile(m *Manifest, i int) string {
	return fmt.Sprintf("%s-%s-%d.tar", url.QueryEscape(m.Stack), m.ID, i+1)
}

// ImageFile returns the name of the file with an image, and whether the repository has it. Only the files of the stack's
// newest snapshot are used again, because no retention can remove those meanwhile.
func (c *Catalog) ImageFile(m *Manifest, imageID string) (file string, exists bool) {
	prefix := "image-" + url.QueryEscape(strings.TrimPrefix(imageID, "sha256:")) + "-"
	known := slices.Collect(maps.Values(m.Images))
	if newest := c.Newest(c.Swarm, m.Stack); newest != nil {
		known = append(known, tagsOf(newest.manifest)["needs"]...)
	}
	if i := slices.IndexFunc(known, func(file string) bool { return strings.HasPrefix(file, prefix) }); i >= 0 {
		return known[i], true
	}
	return prefix + m.ID + ".tar", false
}

// PutPart stores the output of write.
func (c *Catalog) PutPart(ctx context.Context, file string, write func(context.Context, io.Writer) error) error {
	return c.Backup(ctx, hostPrefix+c.Swarm, file, []string{partTag}, write)
}

// filesOf returns the names of a snapshot's parts.
func filesOf(m *Manifest) []string {
	files := slices.Compact(slices.Sorted(maps.Values(m.Images)))
	for _, home := range m.Homes {
		files = append(files, home.File)
	}
	return files
}

// ReadBack reads all parts of a snapshot that has no manifest yet. restic does not upload data that the repository has, so
// a new part is damaged if that data is.
func (c *Catalog) ReadBack(ctx context.Context, m *Manifest) error {
	if err := c.Load(ctx); err != nil {
		return err
	}
	for _, file := range filesOf(m) {
		if err := c.ReadPart(ctx, file, io.Discard); err != nil {
			return err
		}
	}
	return nil
}

// PutManifest completes a snapshot, if the repository lists all its parts. Entries has that snapshot after the next Load.
func (c *Catalog) PutManifest(ctx context.Context, m *Manifest) error {
	m.Version = version
	m.Swarm = c.Swarm
	tags := url.Values{"id": {m.ID}, "stack": {m.Stack}, "size": {fmt.Sprint(m.Size)}, "manager": m.Managers}
	if m.Incomplete {
		tags.Set("incomplete", "true")
	}
	tags["needs"] = filesOf(m)
	if err := c.Load(ctx); err != nil {
		return err
	}
	for _, file := range tags["needs"] {
		part, exists := c.parts[file]
		if !exists {
			return errors.New("another program has removed a part of it from the repository")
		}
		tags.Add("tree", shortTree(part))
	}
	text, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return err
	}
	all := append(strings.Split(tags.Encode(), "&"), "time="+m.Time.UTC().Format(time.RFC3339Nano), manifestTag)
	return c.put(ctx, url.QueryEscape(m.Stack)+".json", text, all...)
}

// MarkUnfinished keeps all prunes from removing what the upload of a stack has sent so far, until that stack has a newer
// manifest.
func (c *Catalog) MarkUnfinished(ctx context.Context, stack string) error {
	file := url.QueryEscape(stack) + ".unfinished"
	return c.put(ctx, file, []byte("An upload has begun.\n"), partTag, unfinishedTag+"="+url.QueryEscape(stack))
}

// PutSwarm stores an archive with the swarm's own state.
func (c *Catalog) PutSwarm(ctx context.Context, archive []byte) error {
	return c.put(ctx, "swarm.tar", archive, swarmTag)
}

func (c *Catalog) put(ctx context.Context, file string, data []byte, tags ...string) error {
	return c.Backup(ctx, hostPrefix+c.Swarm, file, tags, func(_ context.Context, to io.Writer) error {
		_, err := to.Write(data)
		return err
	})
}
