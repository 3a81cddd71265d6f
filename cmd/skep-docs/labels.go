package main

import (
	_ "embed"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/template"

	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// labelsPage is the template of docs/reference/labels.md. It has the labels of Docker, the constraints and the options.
//
//go:embed labels.md.tmpl
var labelsPage string

// writeLabels writes docs/reference/labels.md. It fails if the page has no place for a row of the table.
func writeLabels(w io.Writer) error {
	var setBySkep []skeplabel.Label
	remaining := map[skeplabel.Object][]skeplabel.Label{}
	for _, l := range skeplabel.All() {
		if !l.SetBySkep() {
			remaining[l.On] = append(remaining[l.On], l)
			continue
		}
		kind, _, _ := strings.Cut(string(l.On), " (") // without the advice on how to set a label
		l.On = skeplabel.Object(kind)
		setBySkep = append(setBySkep, l)
	}
	table := func(on skeplabel.Object) string {
		lines := []string{fmt.Sprintf("| label of %s | value | effect |", on), "|---|---|---|"}
		for _, l := range remaining[on] {
			lines = append(lines, fmt.Sprintf("| `%s` | %s | %s |", l.Name, l.Values, l.Effect))
		}
		delete(remaining, on)
		return strings.Join(lines, "\n") + "\n"
	}
	page, err := template.New("labels").Funcs(template.FuncMap{"table": table}).Parse(labelsPage)
	if err != nil {
		return err
	}
	err = page.Execute(w, map[string]any{
		"Service": skeplabel.OnService, "Container": skeplabel.OnContainer, "Node": skeplabel.OnNode,
		"Swarm": skeplabel.OnSwarm, "Engine": skeplabel.OnEngine, "Volume": skeplabel.OnVolume, "SetBySkep": setBySkep,
	})
	if err == nil && len(remaining) > 0 {
		return fmt.Errorf("labels.md.tmpl has no table for the labels of %q", slices.Collect(maps.Keys(remaining)))
	}
	return err
}
