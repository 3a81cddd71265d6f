package engine

import (
	"bytes"
	"strings"
	"unique"

	"github.com/skep/skep/internal/docker/labelset"
)

// PackedEntry is a container's list entry in little memory. The entries of replicas differ only in a few values, so
// they share a template with holes for these. The zero value is empty.
type PackedEntry struct {
	template unique.Handle[string]
	values   string // one for each hole, each followed by a hole
}

// hole marks the place of a value. Valid JSON never contains it.
const hole = 0

// differsInReplicas reports whether replicas have different values under a key. It affects only how much is shared.
func differsInReplicas(key []byte) bool {
	switch string(key) {
	case "Id", "Created", "EndpointID", "MacAddress", "IPAddress", "IPv4Address", "IPv6Address", "GlobalIPv6Address",
		"NetworkID",      // each node has its own for a swarm's network
		"Name", "Source", // of mounts
		"com.docker.swarm.id":
		return true
	}
	return labelset.DiffersInReplicas(string(key))
}

// pack packs valid JSON. It need not parse it: wherever the text is cut, AppendTo joins the same bytes again.
func pack(entry []byte) PackedEntry {
	template, values := make([]byte, 0, 2048), make([]byte, 0, 512) // on the stack
	for {
		before, rest, found := bytes.Cut(entry, []byte(`":`))
		template = append(template, entry[:len(entry)-len(rest)]...)
		if !found {
			return PackedEntry{unique.Make(string(template)), string(values)}
		}
		if key := before[bytes.LastIndexByte(before, '"')+1:]; differsInReplicas(key) {
			end := max(bytes.IndexAny(rest, ",}"), 0)
			template, values = append(template, hole), append(append(values, rest[:end]...), hole)
			rest = rest[end:]
		}
		entry = rest
	}
}

// AppendTo appends the entry's JSON to dst.
func (p PackedEntry) AppendTo(dst []byte) []byte {
	if p == (PackedEntry{}) {
		return dst
	}
	template, values := p.template.Value(), p.values
	for values != "" {
		at, end := strings.IndexByte(template, hole), strings.IndexByte(values, hole)
		dst = append(append(dst, template[:at]...), values[:end]...)
		template, values = template[at+1:], values[end+1:]
	}
	return append(dst, template...)
}

// maxSearched is the size in bytes above which an entry is not searched for each of its strings.
const maxSearched = 16 << 10

// share returns a string that equals s, and takes no memory of its own if the entry contains it.
func (p PackedEntry) share(s string) string {
	if s == "" {
		return "" // s may point into a longer string, and keep that alive
	}
	template := p.template.Value()
	if len(template)+len(p.values) > maxSearched {
		return s
	}
	for _, text := range []string{p.values, template} {
		if at := strings.Index(text, s); at >= 0 {
			return text[at : at+len(s)]
		}
	}
	return s
}

// shareStrings makes the strings of c point into its entry.
func (c *Container) shareStrings() {
	each := func(all ...*string) {
		for _, s := range all {
			*s = c.Entry.share(*s)
		}
	}
	each(&c.ID, &c.Image, &c.ImageID, &c.State.Status)
	for i := range c.Names {
		each(&c.Names[i])
	}
	for i := range c.Mounts {
		each(&c.Mounts[i].Type, &c.Mounts[i].Source, &c.Mounts[i].Destination)
	}
	for i := range c.Networks {
		each(&c.Networks[i].Name, &c.Networks[i].NetworkID)
	}
}

// shareLabels returns a copy of labels with strings that point into the entry, or nil if there are none.
func (p PackedEntry) shareLabels(labels map[string]string) map[string]string {
	if len(labels) == 0 {
		return nil
	}
	shared := make(map[string]string, len(labels))
	for key, value := range labels {
		shared[p.share(key)] = p.share(value)
	}
	return shared
}
