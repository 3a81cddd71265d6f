package engine_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/skep/skep/internal/docker/engine"
)

func TestDecodeImages_shortensTheNamesThatPodmanLists(t *testing.T) {
	digest := "@sha256:" + strings.Repeat("a", 64)
	entry := `{"Id":"sha256:1","RepoDigests":["docker.io/library/web` + digest + `"],
		"RepoTags":["docker.io/library/web:1","docker.io/shop/web:1","example.com/library/web:1"]}`
	set, err := engine.DecodeImages([]json.RawMessage{json.RawMessage(entry)}, false)
	if err != nil {
		t.Fatal(err)
	}
	got := slices.Concat(set.All[0].RepoTags, set.All[0].RepoDigests)
	if want := []string{"web:1", "shop/web:1", "example.com/library/web:1", "web" + digest}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
