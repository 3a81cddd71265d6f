package placement

import "strings"

const digestPrefix = "sha256:"

// hasImage reports whether p matches an image of the node: by ID, with or without the algorithm
// prefix, or at least 12 digits of it; by reference; or by repository, which matches any tag.
func hasImage(n *Node, p *pattern) bool {
	for _, image := range n.Images {
		if image.hasID(p) {
			return true
		}
		for _, ref := range image.Refs {
			// The repository is a prefix of the reference, so this check rules out both.
			if strings.HasPrefix(ref, p.head) && (p.match(ref) || p.match(repository(ref))) {
				return true
			}
		}
	}
	return false
}

func (i *Image) hasID(p *pattern) bool {
	hex := strings.TrimPrefix(i.ID, digestPrefix)
	if p.literal() {
		return isID(hex, strings.TrimPrefix(p.value, digestPrefix))
	}
	return i.ID != "" && (p.match(i.ID) || p.match(hex))
}

// repository returns ref without tag and digest. A colon before a slash precedes a port, not a
// tag.
func repository(ref string) string {
	ref, _, _ = strings.Cut(ref, "@")
	if colon := strings.LastIndexByte(ref, ':'); colon > strings.LastIndexByte(ref, '/') {
		return ref[:colon]
	}
	return ref
}

// familiar returns the short form of ref that engines use in lists: without the prefixes for
// Docker Hub and its library, and without a tag if there is a digest.
func familiar(ref string) string {
	name, ok := strings.CutPrefix(ref, "docker.io/")
	if !ok {
		name = strings.TrimPrefix(ref, "index.docker.io/")
	}
	if short, official := strings.CutPrefix(name, "library/"); official && !strings.Contains(short, "/") {
		name = short
	}
	if repo, digest, pinned := strings.Cut(name, "@"); pinned && repository(repo) != repo {
		name = repository(repo) + "@" + digest
	}
	return name
}
