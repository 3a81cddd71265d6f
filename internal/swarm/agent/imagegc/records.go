package imagegc

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/skep/skep/internal/lib/durable"
)

const (
	fileVersion = 1
	// maxFileSize is enough for about 10,000 images. Beyond it, the least recently used records are dropped, and
	// their images stay.
	maxFileSize = 4 << 20
	// saveInterval is how long a new time of use may stay unsaved.
	saveInterval = time.Minute
)

// state is the content of the file.
type state struct {
	Version int `json:"version"`
	// LastEvent is the time of the last event of the engine that Images reflects.
	LastEvent time.Time          `json:"last_event"`
	Images    map[string]*record `json:"images"` // by ID
}

// record describes an image that only skep has pulled.
type record struct {
	// Names are the tags and digests that skep's pulls have given the image, as the engine shows them.
	Names []string `json:"names"`
	// Tagged is the image's LastTagTime after skep's last pull.
	Tagged time.Time `json:"tagged,omitzero"`
	Used   time.Time `json:"used"`

	logins  map[string]string // the latest login of a task, by repository; never stored
	refused time.Time         // when no registry has confirmed that it has the image
}

// describes reports whether only skep has named an image. It finds what users did while no events were received.
func (r *record) describes(img image) bool {
	foreign := func(name string) bool { return !slices.Contains(r.Names, name) }
	return !slices.ContainsFunc(img.names(), foreign) && !img.Metadata.LastTagTime.After(r.Tagged)
}

// isIn reports whether skep has pulled the image from a repository. Every pull leaves a digest.
func (r *record) isIn(repo string) bool {
	return slices.ContainsFunc(r.Names, func(name string) bool { return strings.HasPrefix(name, repo+"@") })
}

func (r *record) rememberLogin(repo, auth string) {
	if auth == "" || r.logins[repo] == auth {
		return
	}
	if r.logins == nil {
		r.logins = map[string]string{}
	}
	r.logins[repo], r.refused = auth, time.Time{}
}

// leastRecentlyUsed returns the IDs of all images, beginning with the least recently used one.
func (s *state) leastRecentlyUsed() []string {
	return slices.SortedFunc(maps.Keys(s.Images), func(a, b string) int {
		return cmp.Or(s.Images[a].Used.Compare(s.Images[b].Used), cmp.Compare(a, b))
	})
}

// readState returns the content of a file. With an error, or without the file, the state is empty.
func readState(path string) (state, error) {
	empty := state{Version: fileVersion, LastEvent: time.Now(), Images: map[string]*record{}}
	file, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return empty, nil
	} else if err != nil {
		return empty, err
	}
	defer file.Close()
	var s state
	if err := json.NewDecoder(io.LimitReader(file, maxFileSize)).Decode(&s); err != nil {
		return empty, err
	}
	if s.Version != fileVersion {
		return empty, fmt.Errorf("the file has version %d, not %d", s.Version, fileVersion)
	}
	maps.DeleteFunc(s.Images, func(_ string, r *record) bool { return r == nil })
	if len(s.Images) == 0 {
		return empty, nil
	}
	return s, nil
}

// encode returns the content of the file. It drops records until that fits into maxFileSize.
func (s *state) encode() ([]byte, error) {
	for {
		data, err := json.Marshal(s)
		if err != nil || len(data) <= maxFileSize {
			return data, err
		}
		ids := s.leastRecentlyUsed()
		for _, id := range ids[:len(ids)/10+1] {
			delete(s.Images, id)
		}
	}
}

// dropLocked removes the record of an image, if there is one.
func (c *Collector) dropLocked(id string) {
	if c.state.Images[id] != nil {
		delete(c.state.Images, id)
		c.saveSoonLocked()
	}
}

func (c *Collector) saveSoonLocked() {
	c.dirty = true
	c.changed.Notify()
}

func (c *Collector) saveChanges(ctx context.Context) {
	for {
		select {
		case <-c.changed:
		case <-time.After(saveInterval):
		case <-ctx.Done():
			return
		}
		c.save()
	}
}

func (c *Collector) save() {
	c.mu.Lock()
	if !c.dirty {
		c.mu.Unlock()
		return
	}
	data, err := c.state.encode()
	c.dirty = false
	c.mu.Unlock()
	if err == nil {
		err = durable.WriteFile(c.cfg.File, data, 0o600)
	}
	if err != nil {
		c.log.Warn("cannot save which images skep has pulled; retrying", "err", err)
		c.mu.Lock()
		c.dirty = true
		c.mu.Unlock()
	}
}
