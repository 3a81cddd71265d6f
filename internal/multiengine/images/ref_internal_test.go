package images

import (
	"strings"
	"testing"

	"github.com/skep/skep/internal/docker/engine"
)

func FuzzImageRef(f *testing.F) {
	for _, s := range []string{"busybox", "a/b:1", "localhost:5000/x@sha256:" + strings.Repeat("a", 64), "sha256:abc", strings.Repeat("f", 64), ":", "@"} {
		f.Add(s)
	}
	set := engine.NewImageSet([]*engine.Image{{ID: "sha256:" + strings.Repeat("f", 64), RepoTags: []string{"busybox:latest"}}})
	f.Fuzz(func(t *testing.T, s string) {
		ref := parseImageRef(s)
		if img := ref.find(set); img != nil && ref.familiar != "busybox:latest" && !strings.HasPrefix(img.ID, ref.idPrefix) {
			t.Errorf("%q is not %s", s, img.ID)
		}
	})
}
