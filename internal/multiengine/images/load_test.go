package images_test

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/images"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestLoadImages_printsEachImageOnce(t *testing.T) {
	const archive = `{"Images":[{"Tags":["web:1"]},{"Tags":["web:2"]}]}`
	want := []string{`{"stream":"Loaded image: web:1\n"}`, `{"stream":"Loaded image: web:2\n"}`}
	for _, quiet := range []bool{true, false} {
		c := enginetest.Cluster(t, multiengine.Config{}, enginetest.StartMany(t, 2)...)
		var lines []string
		err := c.Images.LoadImages(t.Context(), images.LoadOptions{Body: io.NopCloser(strings.NewReader(archive)), Quiet: quiet}, func(more []byte) error {
			lines = append(lines, strings.Split(strings.TrimSpace(string(more)), "\n")...)
			return nil
		})
		progress := lines[:max(0, len(lines)-len(want))]
		if err != nil || !slices.Equal(lines[len(progress):], want) || (len(progress) == 0) != quiet {
			t.Errorf("quiet %t: %v, %q", quiet, err, lines)
		}
		if on := c.Images.EnginesWith(c.Images.Meaning("web:2")); len(on) != 2 {
			t.Errorf("loaded on %s", names(on))
		}
	}
}

func TestLoadImages_reportsWhatEndedTheArchive(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	broken := io.MultiReader(strings.NewReader(`{"Images":[`), iotest.ErrReader(errors.New("connection reset")))
	if err := clustertest.Load(t, c, broken); clustertest.ErrText(err) != "read the archive: connection reset" {
		t.Errorf("the client's connection broke: %v", err)
	}
	err := clustertest.Load(t, c, strings.NewReader(`{"Images":[`))
	if !strings.Contains(clustertest.ErrText(err), "unexpected EOF") {
		t.Errorf("a truncated archive: %v", err)
	}
	if slices.ContainsFunc(engines, func(e *enginetest.Engine) bool { return len(e.Images()) > 0 }) {
		t.Error("an engine has an image of a truncated archive")
	}
}
