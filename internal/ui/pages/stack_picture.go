package pages

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/skep/skep/internal/ui/model"
)

// The picture of a stack has a row for each service, below the services that it waits for. On the left, a line
// leads from waiting services to the awaited one. On the right, each network is a column with a dot for each
// service. So no line crosses a name, and the picture grows downwards.

// The measures of the picture, in pixels.
const (
	rowHeight   = 32
	charWidth   = 8 // at least that of the font in stacks.css
	laneWidth   = 12
	columnWidth = 24
	labelHeight = 18
	margin      = 4
)

const (
	maxLabel = 24 // characters
	// maxPictured is the most services, and the most networks, for which a picture is drawn.
	maxPictured = 200
)

// picture is the layout of a stack's picture. It has no rows if the stack is too large.
type picture struct {
	Width, Height  int
	BoxX, BoxWidth int
	Rows           []*pictureRow
	Waits          []pictureWait
	Columns        []pictureColumn
}

// pictureRow is a service.
type pictureRow struct {
	Name, Label string
	ID          string // "" if there is no such service, or the user does not see it
	State       state
	Outside     bool     // of the stack
	After       []string // names of the services that it depends on
	Networks    []string
	Y           int // of its middle
	Reach       int // x of its last network; 0 if it has none
}

// pictureWait has the paths from all services that wait for one service.
type pictureWait struct {
	Line, Arrow string
	X           int
	Joints      []int // y of the waiting services
}

// pictureColumn is a network.
type pictureColumn struct {
	Name, Label    string
	X, Top, Bottom int
	Dots           []int // y of its services
}

func pictureOf(v *model.View, s *stack, networks []stackNetwork) picture {
	if len(s.Services) > maxPictured || len(networks) > maxPictured {
		return picture{}
	}
	p := picture{Rows: grouped(rowsOf(v, s))}
	top := margin + len(networks)*labelHeight
	byName := map[string]*pictureRow{}
	for i, row := range p.Rows {
		byName[row.Name] = row
		row.Y = top + i*rowHeight + rowHeight/2
		p.BoxWidth = max(p.BoxWidth, 36+charWidth*utf8.RuneCountInString(row.Label))
	}
	p.addWaits()
	right := p.BoxX + p.BoxWidth
	for _, n := range networks {
		right = max(right, charWidth*utf8.RuneCountInString(labelOf(s, n.Name))-columnWidth/2)
	}
	for i, n := range networks {
		// The label is left of its column, and above the columns that it passes.
		c := pictureColumn{Name: n.Name, Label: labelOf(s, n.Name), X: right + (i+1)*columnWidth}
		c.Top = top - i*labelHeight - labelHeight/2
		for _, name := range n.Services {
			row := byName[name]
			row.Reach, c.Dots, c.Bottom = c.X, append(c.Dots, row.Y), max(c.Bottom, row.Y)
		}
		p.Columns = append(p.Columns, c)
	}
	p.Width, p.Height = right+len(networks)*columnWidth+2*margin, top+len(p.Rows)*rowHeight+margin
	return p
}

// labelOf returns a name without the prefix of the stack. A long one loses its middle.
func labelOf(s *stack, name string) string {
	label := []rune(strings.TrimPrefix(name, s.Name+"_"))
	if len(label) > maxLabel {
		return string(label[:maxLabel/2]) + "…" + string(label[len(label)-maxLabel/2+1:])
	}
	return string(label)
}

// rowsOf returns the services of a stack and those that they wait for, the awaited ones first.
func rowsOf(v *model.View, s *stack) (rows []*pictureRow) {
	services := indexServices(v)
	visited := map[string]bool{}
	var visit func(name string)
	visit = func(name string) {
		if visited[name] {
			return
		}
		visited[name] = true
		row := &pictureRow{Name: name, Label: labelOf(s, name), State: state{model.Inactive, "not found"}, Outside: true}
		service := services.find(name)
		if service != nil {
			row.ID, row.State, row.Outside = service.ID, serviceState(service).State, service.Stack != s.Name
		}
		if !row.Outside {
			row.Networks, row.After = service.Networks, services.dependencies(service)
			for _, other := range row.After {
				visit(other)
			}
		}
		rows = append(rows, row)
	}
	for _, service := range s.Services {
		visit(service.Name)
	}
	return rows
}

// grouped moves each row up to the last one that it waits for, which keeps the lines short.
func grouped(rows []*pictureRow) (sorted []*pictureRow) {
	placed := map[string]bool{}
	isMissing := func(name string) bool { return !placed[name] }
	var place func(row *pictureRow)
	place = func(row *pictureRow) {
		if placed[row.Name] {
			return
		}
		placed[row.Name], sorted = true, append(sorted, row)
		for _, other := range rows {
			if slices.Contains(other.After, row.Name) && !slices.ContainsFunc(other.After, isMissing) {
				place(other)
			}
		}
	}
	for _, row := range rows {
		place(row)
	}
	return sorted
}

// addWaits gives each awaited service a vertical lane, and sets BoxX. Lines that do not overlap share a lane.
func (p *picture) addWaits() {
	var lanes []int // the lowest y in use, from the innermost lane on
	var awaited []*pictureRow
	for _, row := range p.Rows {
		var wait pictureWait
		for _, other := range p.Rows {
			if slices.Contains(other.After, row.Name) {
				wait.Joints = append(wait.Joints, other.Y+5)
			}
		}
		if len(wait.Joints) == 0 {
			continue
		}
		// Only a cycle has a waiting service above the awaited one.
		first, last := min(row.Y-5, wait.Joints[0]), max(row.Y, slices.Max(wait.Joints))
		lane := slices.IndexFunc(lanes, func(end int) bool { return end < first })
		if lane < 0 {
			lane, lanes = len(lanes), append(lanes, 0)
		}
		lanes[lane], wait.X = last, lane
		p.Waits, awaited = append(p.Waits, wait), append(awaited, row)
	}
	p.BoxX = margin
	if len(lanes) > 0 {
		p.BoxX += (len(lanes) + 1) * laneWidth
	}
	for i := range p.Waits {
		// Arrows arrive above the middle of a box, and lines leave below it.
		wait, y := &p.Waits[i], awaited[i].Y-5
		wait.X = p.BoxX - (wait.X+2)*laneWidth + margin
		wait.Arrow = fmt.Sprintf("M%d %dl-8 -4v8z", p.BoxX, y)
		wait.Line = fmt.Sprintf("M%d %dH%d", p.BoxX-6, y, wait.X)
		for _, from := range wait.Joints {
			wait.Line += fmt.Sprintf("M%d %dH%dV%d", p.BoxX, from, wait.X, y)
		}
	}
}
