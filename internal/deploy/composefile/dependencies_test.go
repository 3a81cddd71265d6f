package composefile_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/skep/skep/internal/deploy/composefile"
	"github.com/skep/skep/internal/deploy/composefile/composetest"
)

// layers returns a file with layers of these sizes. In key, each service names all services of all earlier layers.
func layers(key string, sizes ...int) string {
	lines := []string{"services:"}
	var names []string
	for _, size := range sizes {
		earlier := strings.Join(names, ",")
		for range size {
			name := fmt.Sprint("s", len(names))
			names, lines = append(names, name), append(lines, fmt.Sprintf("  %s: {image: a, %s: [%s]}", name, key, earlier))
		}
	}
	return strings.Join(lines, "\n")
}

func TestDependencies_areLimitedInFilesAndPastedText(t *testing.T) {
	const tooMany = "depends_on: the chains of dependencies"
	dense := slices.Repeat([]int{1}, 40)
	for name, c := range map[string]struct{ text, want string }{
		"a large application": {layers("depends_on", 8, 20, 40, 2), "<nil>"},
		"all earlier ones":    {layers("depends_on", dense...), tooMany},
		"links":               {layers("links", dense...), tooMany},
		"an inactive profile": {layers("profiles: [x], depends_on", dense...), "<nil>"},
		"a cycle":             {"services: {a: {image: a, links: [b]}, b: {image: a, depends_on: [a]}}", "a -> b -> a"},
	} {
		t.Run(name, func(t *testing.T) {
			_, ofFile := composetest.Load(t, files{"compose.yaml": c.text})
			_, ofPasted := composefile.LoadPasted(t.Context(), composefile.Pasted{Name: "shop", Compose: c.text})
			if !strings.Contains(fmt.Sprint(ofFile), c.want) || !strings.Contains(fmt.Sprint(ofPasted), c.want) {
				t.Errorf("got %v and %v, want %s", ofFile, ofPasted, c.want)
			}
		})
	}
}
