package imagearchive_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"

	"github.com/skep/skep/internal/docker/imagearchive"
	at "github.com/skep/skep/internal/docker/imagearchive/archivetest"
)

var (
	app      = at.Image{Layer: "app", Architecture: "amd64"}
	appOnARM = at.Image{Layer: "app for arm", Architecture: "arm64"}
	other    = at.Image{Layer: "other", Architecture: "amd64"}
	index    = fmt.Sprintf(`{"manifests":[{"digest":%q,"platform":{"os":"linux","architecture":"arm64"}},{"digest":%q,"platform":{"os":"linux","architecture":"amd64"}}]}`,
		digest.FromString(appOnARM.Manifest()), digest.FromString(app.Manifest()))
)

func want(id, platform string) imagearchive.Want {
	return imagearchive.Want{Digest: digest.Digest(id), Platform: imagearchive.ParsePlatform(platform), MaxSize: 1 << 20}
}

// copied returns the files that an engine would receive.
func copied(archive []byte, w imagearchive.Want) (map[string]string, error) {
	var out bytes.Buffer
	err := imagearchive.Copy(&out, bytes.NewReader(archive), w)
	files, _ := at.Read(&out) // after an error, the archive is incomplete
	return files, err
}

func listOf(image at.Image, tags string) string {
	return fmt.Sprintf(`[{"Config":%q,"Layers":[%q]%s}]`, at.Blob(image.Config()).Name, at.Blob(image.Layer).Name, tags)
}

func TestCopy_passesOnlyTheWantedImageWithoutItsTags(t *testing.T) {
	files := slices.Concat(app.Files(`["app:1"]`)[:3], other.Files(`["postgres:17"]`), []at.File{
		{Name: "index.json", Content: `{"manifests":[{"annotations":{"io.containerd.image.name":"postgres:17"}}]}`},
		{Name: "repositories", Content: `{"postgres":{"17":"x"}}`},
		{Name: "../../etc/passwd", Content: "postgres"},
		{Name: "blobs/sha256/" + strings.Repeat("0", 64), Link: "/etc/shadow"},
	})
	got, err := copied(at.Tar(files...), want(app.ID(), "linux/x86_64"))
	if err != nil || got["manifest.json"] != listOf(app, "") {
		t.Errorf("got the list %s, %v", got["manifest.json"], err)
	}
	for name, content := range got {
		if strings.Contains(content, "postgres") || name != "manifest.json" && name != at.Blob(content).Name {
			t.Errorf("the archive has %s: %s", name, content)
		}
	}
}

func TestCopy_readsTheFormatOfEnginesBefore25(t *testing.T) {
	layer := strings.Repeat("a", 64) + "/layer.tar"
	config := digest.Digest(app.ID()).Encoded() + ".json"
	archive := at.Tar(at.File{Name: layer, Content: app.Layer}, at.File{Name: config, Content: app.Config()})
	got, err := copied(archive, want(app.ID(), "linux/amd64"))
	if list := fmt.Sprintf(`[{"Config":%q,"Layers":[%q]}]`, config, layer); err != nil || got["manifest.json"] != list {
		t.Errorf("got the list %s, %v", got["manifest.json"], err)
	}
}

func TestCopy_choosesThePlatformInAnIndexAndKeepsItsDigest(t *testing.T) {
	archive := at.Tar(slices.Concat(app.Files("null")[:3], appOnARM.Files("null"), []at.File{at.Blob(index)})...)
	for platform, image := range map[string]at.Image{"linux/x86_64": app, "linux/aarch64": appOnARM} {
		w := want(digest.FromString(index).String(), platform)
		w.Tag = "app:1"
		got, err := copied(archive, w)
		if err != nil || got["manifest.json"] != listOf(image, `,"RepoTags":["app:1"]`) {
			t.Errorf("%s: got the list %s, %v", platform, got["manifest.json"], err)
		}
		if root := got["index.json"]; !strings.Contains(root, w.Digest.String()) || !strings.Contains(root, `"docker.io/library/app:1"`) {
			t.Errorf("%s: got the index %s", platform, root)
		}
	}
}

func TestCopy_refuses(t *testing.T) {
	config, layer := at.Blob(app.Config()), at.Blob(app.Layer)
	amd64 := want(app.ID(), "linux/amd64")
	many := make([]at.File, 10_001)
	for i := range many {
		many[i].Name = fmt.Sprint(i)
	}
	large := amd64
	large.MaxSize = 1 << 30
	for reason, tc := range map[string]struct {
		archive []byte
		want    imagearchive.Want
	}{
		"does not contain":          {at.Tar(other.Files("null")...), amd64},
		"does not match its digest": {at.Tar(config, at.File{Name: layer.Name, Content: "changed"}), amd64},
		"lacks layer":               {at.Tar(config, at.File{Name: strings.Repeat("a", 64) + "/layer.tar", Content: "changed"}), amd64},
		"twice":                     {at.Tar(config, layer, layer), amd64},
		"larger than":               {at.Tar(config, layer, at.Blob(strings.Repeat("x", 2<<20))), amd64},
		"more than 10000 files":     {at.Tar(many...), large},
		"unexpected EOF":            {at.Tar(config, layer)[:600], amd64},
		"is for linux/amd64, not for linux/arm64": {at.Tar(config, layer), want(app.ID(), "linux/aarch64")},
		"lacks layers that a pull has skipped": {
			at.Tar(at.Blob(app.Manifest()), at.Blob(index)), want(digest.FromString(index).String(), "linux/amd64"),
		},
		"not there for linux/arm64": {
			at.Tar(append(app.Files("null"), at.Blob(index))...), want(digest.FromString(index).String(), "linux/aarch64"),
		},
	} {
		got, err := copied(tc.archive, tc.want)
		if err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("got the error %v, want %q", err, reason)
		}
		if got["manifest.json"]+got["index.json"] != "" {
			t.Errorf("%s: an engine would load an image", reason)
		}
	}
}

func TestRuns(t *testing.T) {
	for pair, runs := range map[[2]string]bool{
		{"linux/amd64", "linux/x86_64"}: true, {"linux/386", "linux/x86_64"}: true, {"linux/amd64", "linux/i686"}: false,
		{"linux/arm64/v8", "linux/aarch64"}: true, {"linux/arm/v7", "linux/aarch64"}: true, {"linux/arm64", "linux/x86_64"}: false,
		{"linux/arm/v6", "linux/armv7l"}: true, {"linux/arm/v7", "linux/armv6l"}: false, {"windows/amd64", "linux/x86_64"}: false,
	} {
		if got := imagearchive.Runs(imagearchive.ParsePlatform(pair[0]), imagearchive.ParsePlatform(pair[1])); got != runs {
			t.Errorf("%s on %s: got %t", pair[0], pair[1], got)
		}
	}
}

// Whatever the archive, an engine gets the wanted image or none.
func FuzzCopy(f *testing.F) {
	f.Add(at.Tar(app.Files(`["app:1"]`)...))
	f.Add(at.Tar(other.Files("null")...))
	f.Fuzz(func(t *testing.T, archive []byte) {
		got, err := copied(archive, want(app.ID(), "linux/amd64"))
		list := got["manifest.json"]
		if (err == nil) != (list != "") || strings.Contains(list, "RepoTags") {
			t.Fatalf("got the list %s, %v", list, err)
		}
		for name, content := range got {
			if strings.Contains(list, name) && content != app.Config() && content != app.Layer {
				t.Fatalf("the image has %s: %q", name, content)
			}
		}
	})
}
