package simengine

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// filters are a request's filters by key. Both formats are supported: lists, and the maps to
// booleans that clients send.
type filters map[string][]string

func parseFilters(text string) (filters, error) {
	if text == "" {
		return nil, nil
	}
	var sets map[string]map[string]bool
	if err := json.Unmarshal([]byte(text), &sets); err == nil {
		f := filters{}
		for key, set := range sets {
			for value, on := range set {
				if on {
					f[key] = append(f[key], value)
				}
			}
		}
		return f, nil
	}
	var f filters
	if err := json.Unmarshal([]byte(text), &f); err != nil {
		return nil, fmt.Errorf("invalid filters: %w", err)
	}
	return f, nil
}

// allow rejects unknown keys: ignoring a filter would return more than requested.
func (f filters) allow(keys ...string) error {
	for key := range f {
		if !slices.Contains(keys, key) {
			return fmt.Errorf("invalid filter '%s'", key)
		}
	}
	return nil
}

// any reports whether one of the values of key matches; without values, everything does.
func (f filters) any(key string, match func(string) bool) bool {
	return len(f[key]) == 0 || slices.ContainsFunc(f[key], match)
}

// labels reports whether all label filters match.
func (f filters) labels(have map[string]string) bool {
	for _, want := range f["label"] {
		key, value, exact := strings.Cut(want, "=")
		if got, ok := have[key]; !ok || exact && got != value {
			return false
		}
	}
	return true
}

func readFilters(w http.ResponseWriter, query url.Values, keys ...string) (filters, bool) {
	f, err := parseFilters(query.Get("filters"))
	if err == nil {
		err = f.allow(keys...)
	}
	if err != nil {
		fail(w, http.StatusBadRequest, err.Error())
	}
	return f, err == nil
}

func (e *Engine) listContainers(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	f, ok := readFilters(w, query,
		"id", "name", "label", "status", "ancestor", "network", "volume", "exited", "health", "is-task")
	if !ok {
		return
	}
	all, _ := strconv.ParseBool(query.Get("all"))
	limit, _ := strconv.Atoi(query.Get("limit"))
	all = all || limit > 0 || len(f["status"]) > 0 || len(f["exited"]) > 0
	now := time.Now()
	out := []byte{'['}
	e.mu.Lock()
	shown := 0
	for i := len(e.ordered) - 1; i >= 0 && (limit <= 0 || shown < limit); i-- {
		c := e.ordered[i]
		if c == nil || !all && !c.alive() || !c.matches(f, e) {
			continue
		}
		if shown++; shown > 1 {
			out = append(out, ',')
		}
		out = c.appendEntry(out, e, now)
	}
	e.mu.Unlock()
	writeRaw(w, http.StatusOK, append(out, ']', '\n'))
}

func (c *container) matches(f filters, e *Engine) bool {
	return f.any("id", func(v string) bool { return strings.HasPrefix(c.id, v) }) &&
		f.any("name", func(v string) bool { return strings.Contains("/"+c.name, v) }) &&
		f.any("status", func(v string) bool { return string(c.state) == v }) &&
		f.any("ancestor", func(v string) bool {
			i := e.findImage(v)
			return i != nil && i.ID == c.imageID
		}) &&
		f.any("network", func(v string) bool { return v == "bridge" }) &&
		f.any("volume", func(v string) bool { return strings.Contains(string(c.mounts), `"Name":"`+v+`"`) }) &&
		f.any("exited", func(v string) bool { return c.state == exited && strconv.Itoa(c.exitCode) == v }) &&
		f.any("health", func(v string) bool { return v == "none" }) &&
		f.any("is-task", func(v string) bool { return v == "false" || v == "0" }) &&
		f.labels(c.labels)
}

// appendEntry appends the list entry of c. It is written by hand, because encoding tens of thousands
// of entries by reflection would cost more than the code under measurement.
func (c *container) appendEntry(b []byte, e *Engine, now time.Time) []byte {
	b = append(b, `{"Id":"`...)
	b = append(b, c.id...)
	b = append(b, `","Names":[`...)
	b = appendText(b, "/"+c.name)
	b = append(b, `],"Image":`...)
	b = appendText(b, c.image)
	b = append(b, `,"ImageID":"`...)
	b = append(b, c.imageID...)
	b = append(b, `","Command":`...)
	b = appendText(b, strings.Join(append([]string{c.path}, c.args...), " "))
	b = append(b, `,"Created":`...)
	b = strconv.AppendInt(b, c.created.Unix(), 10)
	b = append(b, `,"Ports":[`...)
	b = c.appendPorts(b)
	b = append(b, `],"Labels":`...)
	b = appendMap(b, c.labels)
	b = append(b, `,"State":"`...)
	b = append(b, c.state...)
	b = append(b, `","Status":`...)
	b = appendText(b, c.status(now))
	b = append(b, `,"HostConfig":{"NetworkMode":"bridge"},"NetworkSettings":{"Networks":`...)
	b = c.appendNetworks(b, e)
	b = append(b, '}')
	b = c.appendMounts(b)
	for key, value := range c.extra {
		b = append(append(appendText(append(b, ','), key), ':'), encoded(value, "null")...)
	}
	return append(b, '}')
}

func (c *container) appendMounts(b []byte) []byte {
	if len(c.mounts) == 0 {
		return append(b, `,"Mounts":[]`...)
	}
	return append(append(b, `,"Mounts":`...), c.mounts...)
}

// appendNetworks appends the configured networks of the container, or its endpoint on the default
// network.
func (c *container) appendNetworks(b []byte, e *Engine) []byte {
	if len(c.networks) > 0 {
		return append(b, c.networks...)
	}
	if len(e.networks) == 0 || e.networks[0].Name != "bridge" {
		return append(b, `{}`...)
	}
	b = append(b, `{"bridge":{"IPAMConfig":null,"Links":null,"Aliases":null,"NetworkID":"`...)
	b = append(b, e.networks[0].ID...)
	b = append(b, `","EndpointID":"`...)
	if c.alive() {
		b = append(b, c.id...)
		return append(b, `","Gateway":"172.17.0.1","IPAddress":"172.17.0.2","IPPrefixLen":16,"MacAddress":"02:42:ac:11:00:02","DriverOpts":null}}`...)
	}
	return append(b, `","Gateway":"","IPAddress":"","IPPrefixLen":0,"MacAddress":"","DriverOpts":null}}`...)
}

func (c *container) status(now time.Time) string {
	if c.statusText != "" {
		return c.statusText
	}
	since := func(t time.Time) string {
		d := now.Sub(t)
		switch {
		case d < time.Minute:
			return fmt.Sprintf("%d seconds", int(d.Seconds()))
		case d < time.Hour:
			return fmt.Sprintf("%d minutes", int(d.Minutes()))
		default:
			return fmt.Sprintf("%d hours", int(d.Hours()))
		}
	}
	switch c.state {
	case running:
		if c.health != "" {
			return "Up " + since(c.started) + " (" + c.health + ")"
		}
		return "Up " + since(c.started)
	case paused:
		return "Up " + since(c.started) + " (Paused)"
	case exited:
		return fmt.Sprintf("Exited (%d) %s ago", c.exitCode, since(c.finished))
	default:
		return "Created"
	}
}

// appendText appends s as JSON; most strings need no escapes.
func appendText(b []byte, s string) []byte {
	for i := range len(s) {
		if s[i] < ' ' || s[i] == '"' || s[i] == '\\' || s[i] > '~' {
			quoted, _ := json.Marshal(s) // strings can always be encoded
			return append(b, quoted...)
		}
	}
	return append(append(append(b, '"'), s...), '"')
}

func appendMap(b []byte, m map[string]string) []byte {
	keys := make([]string, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	b = append(b, '{')
	for i, k := range keys {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(appendText(b, k), ':')
		b = appendText(b, m[k])
	}
	return append(b, '}')
}
