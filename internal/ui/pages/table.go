package pages

import (
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/skep/skep/internal/ui/definition"
	"github.com/skep/skep/internal/ui/model"
)

// pageRows is how many rows a table shows at a time. Browsers and people are slow with thousands.
const pageRows = 200

// query is what the address of a page asks of its table.
type query struct {
	path string
	find string
	from int // index of the first row

	rights
}

func queryOf(u *url.URL, r rights) query {
	from, _ := strconv.Atoi(u.Query().Get("from"))
	return query{path: u.Path, find: u.Query().Get("q"), from: max(0, from), rights: r}
}

// at returns the address of the same table from another row on.
func (q query) at(from int) string {
	values := url.Values{}
	if q.find != "" {
		values.Set("q", q.find)
	}
	if from > 0 {
		values.Set("from", strconv.Itoa(from))
	}
	if len(values) == 0 {
		return q.path
	}
	return q.path + "?" + values.Encode()
}

// filter is the form above a table, and the links below it.
type filter struct {
	Path, Find     string
	All, Found     int
	From, To       int    // number of the first and last row shown, from 1
	Next, Previous string // addresses; "" if there are no more rows
	rights
}

// table is a filtered part of a list.
type table[T any] struct {
	filter
	Rows []T

	Versions map[string]definition.Version // of tasks by ID, while their service is updated
	// NoTerminal has the IDs of the tasks that the user's role may not enter.
	NoTerminal map[string]bool
}

// tableOf returns the rows whose text contains all words that the query asks for.
func tableOf[T any](all []T, q query, text func(T) string) table[T] {
	found := all
	if words := strings.Fields(strings.ToLower(q.find)); len(words) > 0 {
		found = nil
		for _, row := range all {
			if containsAll(strings.ToLower(text(row)), words) {
				found = append(found, row)
			}
		}
	}
	from := min(q.from, max(0, len(found)-1)/pageRows*pageRows)
	to := min(from+pageRows, len(found))
	t := table[T]{Rows: found[from:to], filter: filter{
		Path: q.path, Find: q.find, All: len(all), Found: len(found), From: from + 1, To: to, rights: q.rights,
	}}
	if from > 0 {
		t.Previous = q.at(max(0, from-pageRows))
	}
	if to < len(found) {
		t.Next = q.at(to)
	}
	return t
}

func containsAll(text string, words []string) bool {
	for _, w := range words {
		if !strings.Contains(text, w) {
			return false
		}
	}
	return true
}

func text(all ...string) string { return strings.Join(all, " ") }

func serviceText(s *model.Service) string {
	return text(s.Name, s.Stack, s.Image, s.Mode, s.Problem, strings.Join(s.Ports, " "), s.ID)
}

func taskText(t *model.Task) string {
	out := text(t.Name, t.Image, t.State, t.Message, t.Error, t.ID, t.Container)
	if t.Node != nil {
		out += " " + t.Node.Name
	}
	return out
}

// nodeRow is a node with what runs on it.
type nodeRow struct {
	*model.Node
	Running int
}

func nodeRows(v *model.View) (rows []nodeRow) {
	containers := containersByNode(v)
	for _, n := range v.Nodes {
		row := nodeRow{n, running(n.Tasks)}
		for _, c := range containers[n.Name] {
			if c.State == "running" {
				row.Running++
			}
		}
		rows = append(rows, row)
	}
	return rows
}

func nodeText(n nodeRow) string {
	role := "worker"
	if n.Manager {
		role = "manager"
	}
	out := text(n.Name, n.Addr, n.State, n.Availability, n.Engine, n.Platform, n.ID, role)
	for k, v := range n.Labels {
		out += " " + k + "=" + v
	}
	return out
}

func containerText(c *model.Container) string {
	return text(c.Name, c.Image, c.Node, c.State, c.Status, c.Stack, c.ID)
}

func networkText(n *model.Network) string {
	return text(n.Name, n.Driver, n.Scope, strings.Join(n.Subnets, " "), strings.Join(n.UsedBy, " "), n.ID)
}

func volumeText(v *model.Volume) string {
	p := placeOf(v)
	return text(v.Name, v.Driver, p.Node, p.State.Word, strings.Join(p.Copies, " "), strings.Join(v.UsedBy, " "))
}

func secretText(s *model.Secret) string { return text(s.Name, strings.Join(s.UsedBy, " "), s.ID) }

func eventText(e *model.Event) string {
	return text(e.Kind, e.Action, e.Name, e.Service, e.Node, e.Detail, e.ID)
}

// secrets is a table of secrets or of configs.
type secrets struct {
	table[*model.Secret]
	Kind string
}

func secretsOf(kind string, all []*model.Secret, q query) secrets {
	return secrets{tableOf(all, q, secretText), kind}
}

// allTasks returns the tasks of all services, those with trouble first.
func allTasks(v *model.View) []*model.Task {
	var bad, waiting, other, past []*model.Task
	for _, s := range v.Services {
		for _, t := range s.Tasks {
			switch {
			case t.Failed():
				bad = append(bad, t)
			case !t.Wanted():
				past = append(past, t)
			case t.Health() == model.Waiting:
				waiting = append(waiting, t)
			default:
				other = append(other, t)
			}
		}
	}
	return slices.Concat(bad, waiting, other, past)
}
