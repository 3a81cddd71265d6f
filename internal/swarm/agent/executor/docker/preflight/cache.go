package preflight

import (
	"maps"
	"slices"
	"sync"
)

// maxImages is the number of images in a Cache. The one that was added first makes room.
const maxImages = 8

// Cache keeps what passed checks have read of images, so that the other tasks of an update need not read it:
// for each request, the engine mounts the image. The zero value is empty, and nil keeps nothing. It is safe for
// concurrent use.
type Cache struct {
	mu     sync.Mutex // guards images
	images []cachedImage
}

type cachedImage struct {
	key   imageKey
	files knownFiles // read-only
}

// imageKey is what the files of a new container depend on. The engine creates a missing working directory.
type imageKey struct{ id, workingDir string }

// knownFiles is what has been read of an image, by resolved path.
type knownFiles struct {
	entries  map[string]entry
	contents map[contentKey][]byte
}

type contentKey struct {
	path  string
	limit int64
}

// get returns a copy of what is known of an image.
func (c *Cache) get(key imageKey) knownFiles {
	known := knownFiles{entries: map[string]entry{}, contents: map[contentKey][]byte{}}
	if c == nil {
		return known
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, image := range c.images {
		if image.key == key {
			maps.Copy(known.entries, image.files.entries)
			maps.Copy(known.contents, image.files.contents)
		}
	}
	return known
}

// put replaces what is known of an image, and takes ownership of files.
func (c *Cache) put(key imageKey, files knownFiles) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.images = slices.DeleteFunc(c.images, func(image cachedImage) bool { return image.key == key })
	if len(c.images) == maxImages {
		c.images = slices.Delete(c.images, 0, 1)
	}
	c.images = append(c.images, cachedImage{key, files})
}
