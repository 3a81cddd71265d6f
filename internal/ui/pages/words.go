package pages

import (
	"fmt"
	"hash/fnv"
	"html/template"
	"math"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/docker/go-units"

	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/ui/model"
)

// functions are what templates may call.
func functions() template.FuncMap {
	return template.FuncMap{
		"static":         static,
		"ago":            ago,
		"moment":         moment,
		"freeBytes":      func(n uint64) string { return units.BytesSize(float64(n)) },
		"segment":        url.PathEscape,
		"key":            key,
		"bytes":          func(n int64) string { return units.BytesSize(float64(n)) },
		"cpus":           formatCPUs,
		"percent":        percent,
		"count":          count,
		"plural":         plural,
		"image":          shortImage,
		"short":          func(id string) string { return id[:min(len(id), 12)] },
		"nodeState":      nodeState,
		"containerState": containerState,
		"taskName":       taskName,
		"taskState":      taskState,
		"pauseWord":      pauseWord,
		"pauseCause":     pauseCause,
		"updateState":    updateState,
		"serviceState":   serviceState,
		"explainNode":    explainNode,
		"nodesOf":        nodesOf,
		"outcomeState":   outcomeState,
		"placeOf":        placeOf,
		"eventAddress":   eventAddress,
		"hasNodes":       hasNodes,
		"userName":       userName,
		"levelClass":     levelClass,
		"why":            why,
		"join":           func(all []string) string { return strings.Join(all, ", ") },
	}
}

// age is words.Age without seconds, for which pages would change all the time.
func age(d time.Duration) string {
	if d < time.Minute {
		return "<1m"
	}
	return words.Age(d)
}

// ago returns an element with the time since t.
func ago(t time.Time) template.HTML {
	if t.IsZero() {
		return ""
	}
	return template.HTML(fmt.Sprintf(`<time datetime="%s" title="%s">%s</time>`, t.UTC().Format(time.RFC3339),
		moment(t), template.HTMLEscapeString(age(time.Since(t)))))
}

// moment returns a time in the zone of this machine, or "" for the zero time.
func moment(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.Local().Format("2006-01-02 15:04:05 MST")
}

// key returns text that may be part of an element's ID, for names that may contain anything.
func key(names ...string) string {
	sum := fnv.New64a()
	for _, n := range names {
		_, _ = sum.Write([]byte(n + "\x00"))
	}
	return fmt.Sprintf("%x", sum.Sum64())
}

func formatCPUs(n float64) string {
	if n >= 1000 {
		return count(int(n))
	}
	if n < 10 { // reservations such as 0.05 are common
		return strconv.FormatFloat(math.Round(n*1000)/1000, 'f', -1, 64)
	}
	return trimZero(n)
}

// trimZero formats a number with one digit after the point, unless it is 0 or the number is large.
func trimZero(n float64) string {
	if n >= 100 {
		return fmt.Sprintf("%.0f", n)
	}
	return strings.TrimSuffix(fmt.Sprintf("%.1f", n), ".0")
}

// percent returns how much part is of all, from 0 to 100.
func percent(part, all any) int {
	p, a := number(part), number(all)
	if a <= 0 {
		return 0
	}
	return int(math.Round(100 * min(1, max(0, p/a))))
}

func number(n any) float64 {
	switch n := n.(type) {
	case int:
		return float64(n)
	case int64:
		return float64(n)
	case float64:
		return n
	}
	return 0
}

// count formats a number with commas between thousands.
func count(n int) string {
	text := fmt.Sprint(n)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// plural returns a number with its noun.
func plural(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return count(n) + " " + many
}

// shortImage returns an image without the digest that services have besides the tag.
func shortImage(image string) string {
	name, digest, _ := strings.Cut(image, "@")
	if strings.Contains(name[strings.LastIndexByte(name, '/')+1:], ":") || digest == "" {
		return name
	}
	return name + "@" + digest[:min(len(digest), 19)]
}

// state is the badge of a task, node, container or service. Health decides its shape and colour.
type state struct {
	Health model.Health
	Word   string
}

// Class returns the CSS class of the badge.
func (s state) Class() string {
	return [...]string{model.Healthy: "ok", model.Waiting: "wait", model.Failed: "bad", model.Inactive: "done"}[s.Health]
}

func taskState(t *model.Task) state {
	if t.Lost() {
		return state{model.Waiting, "last seen running"}
	}
	if t.Stopped {
		return state{t.Health(), "stopped"}
	}
	return state{t.Health(), t.State}
}

func nodeState(n *model.Node) state { return state{n.Health(), n.State} }

// containerState returns how a container is shown. Of its status, such as "Up 3 hours (healthy)", only
// the health or exit code is used: the time was true when the engine was asked.
func containerState(c *model.Container) state {
	if c.Lost && c.Health() == model.Healthy {
		return state{model.Waiting, "last seen running"}
	}
	s := state{c.Health(), c.State}
	_, detail, _ := strings.Cut(c.Status, "(")
	detail, _, _ = strings.Cut(detail, ")")
	if detail == "unhealthy" {
		s.Health = model.Failed
	}
	if detail != "" && !strings.EqualFold(detail, s.Word) {
		s.Word += " (" + detail + ")"
	}
	return s
}

// taskName returns the name of the task that a container belongs to. The container's name has its ID, too.
func taskName(c *model.Container) string { return strings.TrimSuffix(c.Name, "."+c.Task) }

// updateState returns the state of an update in words.
func updateState(name string) string {
	switch name {
	case "rollback_started":
		return "rolling back"
	case "rollback_paused":
		return "rollback paused"
	case "rollback_completed":
		return "rolled back"
	}
	return name
}

// eventAddress returns the page of the node or service of an event, or "" if there is none any more. Tasks are
// soon deleted, so their events lead to their service.
func eventAddress(v *model.View, e *model.Event) string {
	switch {
	case e.Kind == "node" && v.Node(e.ID) != nil:
		return "/nodes/" + e.ID
	case e.Kind == "service" && v.Service(e.ID) != nil:
		return "/services/" + e.ID
	case e.Service != "" && v.Service(e.Service) != nil:
		return "/services/" + e.Service
	}
	return ""
}

// running returns how many of the tasks are known to run.
func running(all []*model.Task) (n int) {
	for _, t := range all {
		if t.Running() && !t.Lost() {
			n++
		}
	}
	return n
}
