// Package catalog is the format of snapshots in a repository of restic.
//
// A stack's snapshot consists of files, each in one of restic's snapshots: its parts, and a manifest that is written last.
// No name of a part is used twice, so a part that a failure has cut belongs to no manifest. The tags of a manifest name
// its parts, so one list shows which snapshots are complete.
package catalog

import (
	"bytes"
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

	manifestTag, partTag, swarmTag = "skep-manifest", "skep-part", "skep-swarm"

	// SaveLimit is how long it may take to save one stack. A part that is older and has no manifest never gets one.
	SaveLimit = 24 * time.Hour
)

// Catalog is a repository, as one swarm uses it. It reads the snapshots of all swarms, and changes only its own.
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
func (c *Catalog) Load(ctx context.Context) (err error) {
	if c.stored, err = c.Snapshots(ctx); err != nil {
		return err
	}
	c.Entries, c.parts = nil, map[string]restic.Snapshot{}
	for _, s := range c.stored {
		if slices.Contains(s.Tags, partTag) && fileOf(s) != "" {
			c.parts[fileOf(s)] = s
		}
	}
	isMissing := func(file string) bool { return c.parts[file].ID == "" }
	for _, s := range c.stored {
		tags := tagsOf(s)
		e := &Entry{snapshot.Summary{ID: tags.Get("id"), Stack: tags.Get("stack"), Swarm: strings.TrimPrefix(s.Hostname, hostPrefix)}, s}
		e.Size, _ = strconv.ParseInt(tags.Get("size"), 10, 64) // it is only shown
		isManifest := tags.Has(manifestTag) && fileOf(s) != "" && e.Time.UnmarshalText([]byte(tags.Get("time"))) == nil
		if isManifest && !slices.ContainsFunc(tags["needs"], isMissing) {
			c.Entries = append(c.Entries, e)
		}
	}
	slices.SortStableFunc(c.Entries, func(a, b *Entry) int { return a.Time.Compare(b.Time) })
	return nil
}

func fileOf(s restic.Snapshot) string { return strings.TrimPrefix(strings.Join(s.Paths, ""), "/") }

// tagsOf returns the values of the tags NAME=VALUE. They are escaped as in the query of a URL.
func tagsOf(s restic.Snapshot) url.Values {
	tags, _ := url.ParseQuery(strings.Join(s.Tags, "&")) // it skips the tags of users that it cannot read
	return tags
}

// Find returns the snapshot with an ID, or the newest one of a stack, or nil.
func (c *Catalog) Find(ref string) *Entry {
	for _, e := range slices.Backward(c.Entries) {
		if e.ID == ref || e.Stack == ref {
			return e
		}
	}
	return nil
}

// Manifest reads the manifest of a snapshot.
func (c *Catalog) Manifest(ctx context.Context, e *Entry) (*Manifest, error) {
	text, err := c.Ask(ctx, "dump", "--quiet", "--no-lock", e.manifest.ID, e.manifest.Paths[0])
	if err != nil {
		return nil, err
	}
	m := new(Manifest)
	if json.Unmarshal(text, m) != nil || m.Version != version || m.Stack != e.Stack { // the error could quote a secret
		return nil, fmt.Errorf("snapshot %s is damaged, or needs a newer release of skep", e.ID)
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
	prefix, known := "image-"+url.QueryEscape(strings.TrimPrefix(imageID, "sha256:"))+"-", slices.Collect(maps.Values(m.Images))
	if newest := c.Find(m.Stack); newest != nil && newest.Swarm == c.Swarm {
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

// PutManifest completes a snapshot. It succeeds only if the repository lists that snapshot afterwards.
func (c *Catalog) PutManifest(ctx context.Context, m *Manifest) error {
	m.Version, m.Swarm = version, c.Swarm
	tags := url.Values{"id": {m.ID}, "stack": {m.Stack}, "size": {fmt.Sprint(m.Size)}}
	tags["needs"] = slices.Compact(slices.Sorted(maps.Values(m.Images)))
	for _, home := range m.Homes {
		tags.Add("needs", home.File)
	}
	text, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return err
	}
	all := append(strings.Split(tags.Encode(), "&"), "time="+m.Time.UTC().Format(time.RFC3339Nano), manifestTag)
	if err := c.put(ctx, url.QueryEscape(m.Stack)+".json", text, all...); err != nil {
		return err
	}
	if err := c.Load(ctx); err != nil || c.Find(m.ID) != nil {
		return err
	}
	return errors.New("another program has removed a part of it from the repository")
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

// Maintain checks the repository, and then removes the swarm's snapshots that have expired. keep is Settings.Keep.
//
// restic applies the retention to the manifests of each stack. It counts back from the newest one and not from today,
// so a stack that is no longer saved loses nothing.
func (c *Catalog) Maintain(ctx context.Context, keep string, now time.Time) error {
	flags, err := snapshot.KeepFlags(keep)
	if err != nil {
		return err
	}
	if err := c.Run(ctx, "check", "--read-data-subset=1%"); err != nil || flags == nil {
		return err
	}
	forget := []string{"forget", "--host=" + hostPrefix + c.Swarm, "--tag=" + manifestTag, "--tag=" + swarmTag, "--group-by=paths"}
	if err := c.Run(ctx, append(forget, flags...)...); err != nil {
		return err
	}
	unneeded, err := c.unneededParts(ctx, now)
	if err == nil && len(unneeded) > 0 {
		err = c.Run(ctx, append([]string{"forget"}, unneeded...)...)
	}
	if err != nil {
		return err
	}
	return c.Run(ctx, "prune", "--cleanup-cache")
}

// unneededParts returns restic's IDs of the swarm's parts that no manifest needs, or will need.
func (c *Catalog) unneededParts(ctx context.Context, now time.Time) (ids []string, _ error) {
	// restic leaves out a snapshot that it fails to read. The parts of such a manifest would look unneeded.
	existing, err := c.Ask(ctx, "list", "snapshots", "--quiet", "--no-lock")
	if err := errors.Join(err, c.Load(ctx)); err != nil {
		return nil, err
	}
	unneeded := maps.Clone(c.parts)
	for _, s := range c.stored {
		existing = bytes.Replace(existing, []byte(s.ID), nil, 1)
		for _, file := range tagsOf(s)["needs"] {
			delete(unneeded, file)
		}
	}
	if unread := bytes.Fields(existing); len(unread) > 0 {
		return nil, fmt.Errorf("restic cannot read its snapshot %.8s", unread[0])
	}
	for _, s := range unneeded {
		if s.Hostname == hostPrefix+c.Swarm && now.Sub(s.Time) > SaveLimit {
			ids = append(ids, s.ID)
		}
	}
	return ids, nil
}
