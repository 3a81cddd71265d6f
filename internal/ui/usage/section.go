package usage

import (
	_ "embed" // for the template
	"fmt"
	"html/template"
	"strings"
	"sync"
	"time"

	"github.com/skep/skep/internal/ui/model"
)

//go:embed section.html
var sectionText string

var sectionTemplate = sync.OnceValue(func() *template.Template {
	return template.Must(template.New("").Parse(sectionText))
})

// section is the part of a page with the charts of a subject.
type section struct {
	Span   string
	Charts []chart // none without points
	Notes  []string
}

// Section returns the charts of a subject as a <section>, or nothing for a container that was never measured and does
// not run. Calling it makes the subject one of those that are measured in a large cluster. A nil Sampler has no charts.
func (s *Sampler) Section(subject Subject) template.HTML {
	if s == nil {
		return ""
	}
	points, last := s.history(subject)
	if last.inventory == nil {
		last.inventory = inventoryOf(s.feed.View())
	}
	if subject.Kind == Container && len(points) == 0 && len(last.inventory.members[subject]) == 0 {
		return ""
	}
	var text strings.Builder
	_ = sectionTemplate().Execute(&text, sectionOf(subject, points, last)) // a Builder does not fail
	return template.HTML(text.String())
}

func sectionOf(subject Subject, points []point, last round) section {
	var out section
	user := last.inventory.view.User
	// A node may have containers of other stacks, which the API hides from this user.
	hidesSome := subject.Kind == Node && user != nil && len(user.Stacks) > 0
	if len(points) > 0 {
		w := windowOf(points[0].from, last.ended.Round(0))
		out.Span = w.name()
		for _, r := range resources() {
			out.Charts = append(out.Charts, chartOf(r, subject.Kind, points, w, hidesSome))
		}
	}
	out.Notes = append(out.Notes, obstacles(subject, points, last)...)
	switch {
	case subject.Kind == Node && user != nil:
		out.Notes = append(out.Notes, "This is the sum of the node's containers that your role sees, "+
			"without other containers, the system and the engine.")
	case subject.Kind == Node:
		out.Notes = append(out.Notes, "This is the sum of the node's containers, without the system and the engine.")
	case subject.Kind != Container:
		out.Notes = append(out.Notes, "Use, reservations and limits are sums over the running containers.")
	}
	if len(points) > 0 {
		every := max(minRound, time.Duration(len(last.selected))*RequestInterval).Round(time.Second)
		out.Notes = append(out.Notes, fmt.Sprintf("Measured every %.0f s while skep ui runs. "+
			"Where a chart is empty, nothing ran or nothing was measured.", every.Seconds()))
	}
	return out
}

// obstacles returns why the last round has not measured all of a subject.
func obstacles(subject Subject, points []point, last round) (all []string) {
	in := last.inventory
	members := in.members[subject]
	var down, unlisted int
	for _, t := range members {
		if n := in.nodes[t.node]; n != nil && n.Health() != model.Healthy {
			down++
		} else if !t.reachable {
			unlisted++
		}
	}
	reachable := len(members) - down - unlisted
	isCurrent := len(points) > 0 && points[len(points)-1].to.Equal(last.ended)
	wasAsked := !last.ended.IsZero() && (last.subjects == nil || last.subjects[subject])
	switch n := in.nodes[subject.ID]; {
	case subject.Kind == Node && n != nil && n.Health() != model.Healthy:
		return []string{"The node is not ready, so it is not measured."}
	case last.ended.IsZero() || reachable > 0 && !wasAsked:
		all = append(all, "The next measurement is under way.")
	case len(members) == 0:
		all = append(all, "No running container was known at the last measurement.")
	case reachable > 0 && !isCurrent:
		all = append(all, "The last measurement has no figures.")
	}
	if down > 0 {
		all = append(all, "Not measured: "+containers(down)+" on a node that is not ready.")
	}
	if unlisted > 0 && !last.ended.IsZero() {
		text := "Not measured: " + containers(unlisted) + " that this API did not list."
		if !in.view.Skep {
			text += " A Docker Engine reaches only those of its own machine."
		}
		all = append(all, text)
	}
	if last.subjects != nil {
		all = append(all, fmt.Sprintf("More than %d containers run, so only those of open pages are measured, "+
			"and at most that many.", MaxContainers))
	}
	return all
}

func containers(n int) string {
	if n == 1 {
		return "1 container"
	}
	return fmt.Sprintf("%d containers", n)
}
