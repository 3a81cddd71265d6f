package images

import (
	"maps"
	"slices"
	"strings"
)

// IsRepository reports whether a reference has neither a tag nor a digest. For push and save, it stands for all tags.
func IsRepository(name string) bool { return WithoutTag(name) == name && !strings.Contains(name, "@") }

// namesIn returns the sorted names with all tags of a repository, on all engines. Of engines that do not answer, it
// includes the names that mean an image, so that the caller fails instead of leaving them out.
func (im *Images) namesIn(repository string) []string {
	wanted := WithoutTag(FamiliarName(repository))
	if wanted == "" {
		return nil
	}
	names := map[string]bool{}
	for _, e := range im.cluster.Engines() {
		for _, img := range e.Images().All {
			for _, name := range img.RepoTags {
				if WithoutTag(name) == wanted && (e.Answers() || im.Meaning(name).named) {
					names[name] = true
				}
			}
		}
	}
	return slices.Sorted(maps.Keys(names))
}

// WithAllTags returns the references with each repository replaced by its tags.
func (im *Images) WithAllTags(refs []string) []string {
	var all []string
	for _, ref := range refs {
		var names []string
		if IsRepository(ref) && !parseImageRef(ref).isID() {
			names = im.namesIn(ref)
		}
		if len(names) == 0 {
			names = []string{ref}
		}
		all = append(all, names...)
	}
	return all
}
