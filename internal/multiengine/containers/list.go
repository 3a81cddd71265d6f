package containers

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/multiengine/fanout"
	"github.com/skep/skep/internal/multiengine/prune"
	"github.com/skep/skep/internal/multiengine/state"
)

// sizeTimeout is how long an engine may take to compute the sizes of its containers.
const sizeTimeout = 30 * time.Second

// ListOptions select the containers of a list.
type ListOptions struct {
	All           bool // include containers that are not running
	Limit         int  // list only the newest containers, running or not; 0 for no limit
	Before, Since string
	Size          bool
	Health        bool // add the field Health of API 1.52
	Filters       apifilter.Args
}

// Listing is a list of selected containers, newest first.
type Listing struct {
	containers *Containers
	chosen     []*state.Container
	sizes      map[string]containerSize // by container ID; nil if not requested
	health     bool
}

// List selects the containers of a list.
func (cs *Containers) List(ctx context.Context, o ListOptions) (*Listing, error) {
	cs.cluster.RefreshEach(ctx, "list", cs.enginesToRefresh(&o), (*engine.Engine).RefreshAll)
	match, err := cs.newContainerMatch(ctx, o)
	if err != nil {
		return nil, err
	}
	tasks := cs.askTasks(ctx, match)
	if ids := o.Filters.Get("id"); ids != nil {
		match.ids = cs.resolveIDPrefixes(ids, tasks)
	}
	l := &Listing{containers: cs, chosen: cs.selectContainers(match, tasks, o.Limit), health: o.Health}
	if o.Size {
		l.sizes = cs.sizes(ctx, l.chosen)
	}
	return l, nil
}

// Write writes the list as a JSON array.
func (l *Listing) Write(w io.Writer) error {
	out := l.containers.responses.Get(w)
	defer l.containers.responses.Put(out)
	images := l.containers.images.Names()
	_ = out.WriteByte('[') // Flush returns the error
	for i, found := range l.chosen {
		if i > 0 {
			_ = out.WriteByte(',')
		}
		// The entry usually fits into the free part of the buffer, so nothing is allocated.
		entry := images.SetInListEntry(l.containers.appendEntry(out.AvailableBuffer(), found), found)
		if l.health {
			entry = rawjson.AppendString(append(entry[:len(entry)-1], `,"Health":{"Status":`...), healthOf(found))
			entry = fmt.Appendf(entry, `,"FailingStreak":%d}}`, found.State.Health.FailingStreak)
		}
		if size, ok := l.sizes[found.ID]; ok {
			entry = size.appendTo(entry)
		}
		if _, err := out.Write(entry); err != nil {
			return err
		}
	}
	_, _ = out.WriteString("]\n")
	return out.Flush()
}

// askTasks returns the containers of tasks that may match. It passes on the filters that mean the same to an engine.
func (cs *Containers) askTasks(ctx context.Context, match *containerMatch) []*state.Container {
	q := engine.TaskQuery{All: match.all}
	for _, key := range []string{"id", "label", "status"} {
		if match.filters.Contains(key) {
			q.Filters = q.Filters.With(key, match.filters.Get(key)...)
		}
	}
	engines := slices.DeleteFunc(cs.cluster.EnginesWithTasks(match.filters.Get("id")), func(e *engine.Engine) bool {
		return (match.task != nil && !*match.task) || !state.MatchesNode(match.filters, e)
	})
	tasks, _ := cs.cluster.AskTasks(ctx, engines, q)
	return tasks
}

// selectContainers returns the matches among the inventories and tasks, the newest first.
func (cs *Containers) selectContainers(match *containerMatch, tasks []*state.Container, limit int) []*state.Container {
	var chosen []*state.Container
	cs.cluster.EachContainer(func(candidate *state.Container) bool {
		if match.beforeRange(candidate) {
			return true
		}
		if match.pastRange(candidate) {
			return false
		}
		if match.matches(candidate) {
			chosen = append(chosen, candidate)
		}
		return limit <= 0 || len(chosen) < limit
	})
	for _, task := range tasks {
		if !match.beforeRange(task) && !match.pastRange(task) && match.matches(task) {
			chosen = append(chosen, task)
		}
	}
	slices.SortFunc(chosen, state.NewestFirst)
	if limit > 0 {
		return chosen[:min(limit, len(chosen))]
	}
	return chosen
}

// containerSize is the disk usage of a container. Only the engine knows it, and computing it is
// slow.
type containerSize struct{ rw, rootFs json.RawMessage }

func (s containerSize) appendTo(entry []byte) []byte {
	entry = entry[:len(entry)-1]
	if s.rw != nil {
		entry = append(append(entry, `,"SizeRw":`...), s.rw...)
	}
	if s.rootFs != nil {
		entry = append(append(entry, `,"SizeRootFs":`...), s.rootFs...)
	}
	return append(entry, '}')
}

// sizes queries the engines for the sizes of the given containers. Engines that don't answer in
// time are left out.
func (cs *Containers) sizes(ctx context.Context, chosen []*state.Container) map[string]containerSize {
	byEngine := map[*engine.Engine][]string{}
	for _, found := range chosen {
		byEngine[found.Engine] = append(byEngine[found.Engine], found.ID)
	}
	var from []*engine.Engine
	for _, e := range cs.cluster.Answering() {
		if byEngine[e] != nil && e.Prompt() {
			from = append(from, e)
		}
	}
	replies := fanout.Ask(ctx, from, sizeTimeout, func(ctx context.Context, e *engine.Engine) ([]byte, error) {
		query := url.Values{"all": {"1"}, "size": {"1"}, "filters": {apifilter.Args{}.With("id", byEngine[e]...).String()}}
		var body []byte
		err := e.Call(ctx, engine.Request{Method: http.MethodGet, Path: "/containers/json", Query: query}, nil, &body)
		return body, err
	})
	sizes := make(map[string]containerSize, len(chosen))
	for _, r := range replies {
		err := r.Err
		var raws []json.RawMessage
		if err == nil {
			raws, err = rawjson.Split(r.Value)
		}
		if err != nil {
			cs.cluster.Config.Logger.Warn("cannot query container sizes; the list lacks them for this engine", "engine", r.From.Name(), "err", err)
			continue
		}
		for _, raw := range raws {
			var s struct {
				ID                 string `json:"Id"`
				SizeRw, SizeRootFs json.RawMessage
			}
			if json.Unmarshal(raw, &s) == nil {
				sizes[s.ID] = containerSize{s.SizeRw, s.SizeRootFs}
			}
		}
	}
	return sizes
}

// PruneContainers removes stopped containers on all engines.
func (cs *Containers) PruneContainers(ctx context.Context, filters apifilter.Args) ([]byte, error) {
	return prune.Send(ctx, cs.cluster, prune.Request{Path: "/containers/prune", Filters: filters})
}

// ListRefresh selects the container lists for which inventories are refreshed first. Some
// scripts list containers without waiting for the engine's events.
type ListRefresh struct {
	// ByNode refreshes the engines selected by a node filter.
	ByNode bool
	// Name refreshes all engines for lists with the filter name=Name; "" for none.
	Name string
}

// enginesToRefresh returns the engines whose inventories must be refreshed before the list is
// created.
func (cs *Containers) enginesToRefresh(o *ListOptions) []*engine.Engine {
	wanted := cs.refresh
	if wanted.Name != "" && slices.Contains(o.Filters.Get("name"), wanted.Name) {
		return cs.cluster.Answering()
	}
	if !wanted.ByNode || !o.Filters.Contains("node") {
		return nil
	}
	return slices.DeleteFunc(cs.cluster.Answering(), func(e *engine.Engine) bool { return !state.MatchesNode(o.Filters, e) })
}
