package engine

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"strings"

	"github.com/skep/skep/internal/docker/rawjson"
)

// readList decodes a response of /containers/json.
func (e *Engine) readList(body []byte) ([]*listedContainer, error) {
	elements, err := rawjson.Elements(body)
	if err != nil {
		return nil, fmt.Errorf("engine %s: answer to /containers/json: %w", e.Name(), err)
	}
	list := make([]*listedContainer, len(elements))
	for i, element := range elements {
		if list[i], err = e.readEntry(element); err != nil {
			return nil, fmt.Errorf("decode listed container: %w", err)
		}
	}
	return list, nil
}

func (e *Engine) readEntry(element rawjson.Element) (_ *listedContainer, err error) {
	l := new(listedContainer)
	if err := json.Unmarshal(element.Raw, l); err != nil {
		return nil, err
	}
	if l.ID == "" {
		return nil, errors.New("it has no Id")
	}
	if element.Err != nil { // a duplicate key, which makes the entry ambiguous
		l.sum = maphash.Bytes(e.seed, element.Raw)
		return l, nil
	}
	l.object = element.Object
	l.sum, err = e.entrySum(element.Object)
	return l, err
}

func (e *Engine) entrySum(o *rawjson.Object) (uint64, error) {
	var h maphash.Hash
	h.SetSeed(e.seed)
	for name, value := range o.Members() {
		_, _ = h.Write(name)
		if string(name) != `"Status"` {
			_, _ = h.Write(value)
			continue
		}
		var status string
		if err := json.Unmarshal(value, &status); err != nil {
			return 0, err
		}
		_, _ = h.WriteString(stableStatus(status))
	}
	return h.Sum64(), nil
}

// stableStatus returns the parts of a status that do not change with time: the first word and
// everything in parentheses. "Up 3 minutes (healthy)" becomes "Up (healthy)". The health and the
// exit code appear nowhere else in the list.
func stableStatus(status string) string {
	word, rest, _ := strings.Cut(status, " ")
	for {
		_, after, ok := strings.Cut(rest, "(")
		if !ok {
			return word
		}
		inside, behind, _ := strings.Cut(after, ")")
		word += " (" + inside + ")"
		rest = behind
	}
}

// keepEntry sets the raw fields of c from its list entry, updated with the result of inspect.
// Data that has its own field is removed, because there are many containers.
func (c *Container) keepEntry(listed *listedContainer, labels map[string]string) error {
	o := listed.object
	ambiguous := o == nil
	if ambiguous {
		o = new(rawjson.Object)
		for key, value := range map[string]any{"Id": c.ID, "Image": c.Image, "Created": c.Created.Unix()} {
			if err := o.Set(key, value); err != nil {
				return err
			}
		}
	}
	if ambiguous || len(labels) == 0 || !maps.Equal(labels, listed.Labels) {
		if err := o.Set("Labels", labels); err != nil {
			return err
		}
	}
	if c.State.Status != "" && (ambiguous || c.State.Status != listed.State) {
		// Inspect shows a pause before the list does.
		if err := o.Set("State", c.State.Status); err != nil {
			return err
		}
	}
	if ports, ok := o.Get("Ports"); ok && len(c.Ports) > 0 {
		c.RawPorts = bytes.Clone(ports)
		o.Delete("Ports")
	}
	o.Delete("Names")
	o.Delete("Status")
	c.Entry = o.Bytes()
	return nil
}
