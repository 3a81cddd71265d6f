package images

import (
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/multiengine/state"
)

// imageFilters are the filters of `docker images`, plus node.
var imageFilters = []string{"before", "dangling", "label", "label!", "node", "reference", "since", "until"}

// imageMatch holds the resolved filters of an image list.
type imageMatch struct {
	all          bool
	filters      apifilter.Args
	patterns     []string // of references
	dangling     *bool
	older, newer int64 // exclusive bounds of Created; reproducible builds create images at 0
}

// newImageMatch leaves the filters that name images to resolveImageBounds.
func newImageMatch(o ListOptions) (*imageMatch, error) {
	f := o.Filters
	if err := f.Validate(imageFilters...); err != nil {
		return nil, err
	}
	m := &imageMatch{all: o.All, filters: f, patterns: f.Get("reference"), older: math.MaxInt64, newer: math.MinInt64}
	for _, p := range m.patterns {
		if _, err := path.Match(p, ""); err != nil {
			return nil, state.Invalidf("invalid filter 'reference=%s': %v", p, err)
		}
	}
	if f.Contains("dangling") {
		is, err := f.GetBool("dangling", false)
		if err != nil {
			return nil, err
		}
		m.dangling = &is
	}
	for _, text := range m.filters.Get("until") {
		until, err := parseUntil(text, time.Now())
		if err != nil {
			return nil, state.Invalidf("invalid filter 'until=%s': %v", text, err)
		}
		m.older = min(m.older, until.Unix())
	}
	return m, nil
}

// resolveImageBounds resolves the filters before and since. All of them must hold.
func (im *Images) resolveImageBounds(m *imageMatch) error {
	for _, name := range m.filters.Get("before") {
		created, err := im.imageCreated(name)
		if err != nil {
			return err
		}
		m.older = min(m.older, created)
	}
	for _, name := range m.filters.Get("since") {
		created, err := im.imageCreated(name)
		if err != nil {
			return err
		}
		m.newer = max(m.newer, created)
	}
	return nil
}

func (im *Images) imageCreated(name string) (int64, error) {
	found, _, err := im.meantHolders(name)
	if err != nil {
		return 0, err
	}
	return found[0].image.Created, nil
}

// matches reports whether the image is selected, and returns the names to list. With reference
// filters, only the names that match are listed.
func (m *imageMatch) matches(i *mergedImage) (tags, digests []string, ok bool) {
	switch {
	case i.Created >= m.older, i.Created <= m.newer, !m.filters.MatchLabels(i.Labels):
		return nil, nil, false
	}
	tags, digests = i.tags, i.digests
	if m.patterns != nil {
		tags, digests = m.matchingNames(tags), m.matchingNames(digests)
	}
	switch named := len(tags)+len(digests) > 0; {
	case m.patterns != nil && !named:
		return nil, nil, false
	case m.dangling != nil && *m.dangling:
		return tags, digests, i.leaf && len(i.tags) == 0
	case m.dangling != nil || named:
		return tags, digests, named
	default:
		// An image without a name is an intermediate image of a build, or its name was moved to a
		// newer image.
		return tags, digests, m.all || i.leaf
	}
}

func (m *imageMatch) matchingNames(names []string) []string {
	var out []string
	for _, n := range names {
		if slices.ContainsFunc(m.patterns, func(p string) bool { return matchesReference(p, n) }) {
			out = append(out, n)
		}
	}
	return out
}

// matchesReference is reference.FamiliarMatch for names in familiar form, as engines list them,
// with or without a tag.
func matchesReference(pattern, name string) bool {
	if ok, _ := path.Match(pattern, name); ok {
		return true
	}
	name, _, _ = strings.Cut(name, "@")
	ok, _ := path.Match(pattern, WithoutTag(name))
	return ok
}

// untilLayouts are the time formats that the until filter accepts, besides Unix seconds and
// durations. Times without a zone are in skep's local time zone.
var untilLayouts = []string{
	time.RFC3339Nano, "2006-01-02T15:04:05.999999999", "2006-01-02T15:04Z07:00", "2006-01-02T15:04",
	"2006-01-02T15Z07:00", "2006-01-02T15", "2006-01-02Z07:00", "2006-01-02",
}

// parseUntil parses the value of an until filter.
func parseUntil(text string, now time.Time) (time.Time, error) {
	if ago, err := time.ParseDuration(text); err == nil && text != "0" {
		return now.Add(-ago), nil
	}
	if seconds, err := strconv.ParseFloat(text, 64); err == nil {
		return time.Unix(int64(seconds), 0), nil
	}
	for _, layout := range untilLayouts {
		if t, err := time.ParseInLocation(layout, text, time.Local); err == nil {
			return t, nil
		}
	}
	return time.Time{}, state.Invalidf("give a time as 2026-01-31T15:04:05, as seconds since 1970, or as a duration before now, such as 24h")
}
