package docs

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// pageAddress matches the address of a page in the source tree or in the package, with an optional heading.
var pageAddress = regexp.MustCompile(`[^\w-]docs/([\w/-]+\.md)(?:#([\w-]+))?`)

// indexPages link to further pages, which therefore need no link from the README.
var indexPages = []string{"docs/manage/using.md"}

// Messages, alerts, units, the UI and comments name pages of the manual.
func TestAddresses_inTheSourceLeadToPages(t *testing.T) {
	pages := map[string]page{}
	for _, p := range readPages(t) {
		pages[p.path] = p
	}
	followed := 0
	follow := func(source, text string) {
		for _, found := range pageAddress.FindAllStringSubmatch(text, -1) {
			followed++
			p, exists := pages[filepath.Join(root, "docs", found[1])]
			if heading := found[2]; !exists || heading != "" && !p.headings[heading] {
				t.Errorf("%s names %s, which does not exist", source, found[0])
			}
		}
	}
	for _, top := range []string{"CONTRIBUTING.md", "Makefile", "api", "bench", "cmd", "demo", "internal", "packaging", "scripts", "test"} {
		err := filepath.WalkDir(filepath.Join(root, top), func(path string, entry fs.DirEntry, err error) error {
			if err != nil || !entry.Type().IsRegular() {
				return err
			}
			text, err := os.ReadFile(path)
			follow(path, string(text))
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if followed < 10 {
		t.Errorf("only %d addresses were found", followed)
	}
}

func TestREADME_linksToEachPageForUsers(t *testing.T) {
	pages := readPages(t)
	linked := map[string]bool{}
	addLinksOf := func(path string) {
		from := pages[slices.IndexFunc(pages, func(p page) bool { return p.path == root+"/"+path })]
		for _, link := range from.links {
			file, _, _ := strings.Cut(link, "#")
			linked[filepath.Join(filepath.Dir(path), file)] = true
		}
	}
	addLinksOf("README.md")
	for _, path := range indexPages {
		if linked[path] {
			addLinksOf(path)
		}
	}
	for _, p := range pages {
		path := strings.TrimPrefix(p.path, root+"/")
		forUsers := strings.HasPrefix(path, "docs/") && !strings.HasPrefix(path, "docs/design/")
		if forUsers && !linked[path] {
			t.Errorf("neither the README nor an index page has a link to %s", path)
		}
	}
}
