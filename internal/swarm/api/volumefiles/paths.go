package volumefiles

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

const (
	maxNames = 1000
	// maxQuestions is how many questions one node gets at a time.
	maxQuestions = 4
)

func (s Router) findPaths(w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	body, err := dockerapi.ReadJSON(r)
	if err != nil {
		return err
	}
	var names []string
	if json.Unmarshal(body, &names) != nil || len(names) > maxNames {
		return dockerapi.Invalid("send a JSON list of at most %d absolute paths and names of volumes", maxNames)
	}
	ctx, cancel := context.WithTimeout(r.Context(), askTimeout)
	defer cancel()
	view, err := s.view(ctx)
	if err != nil {
		return err
	}
	all := s.askAll(ctx, view, names...)
	for name, answers := range all {
		for i, f := range answers {
			answers[i].MovedFrom = s.movedFrom(ctx, view, path.Clean(name), f)
		}
	}
	return dockerapi.WriteJSON(w, http.StatusOK, all)
}

// movedFrom returns Found.MovedFrom. A directory that is still at its recorded path has not moved: name is a link to it.
func (s Router) movedFrom(ctx context.Context, view *store.View, name string, f volumestatus.Found) string {
	for _, r := range records.OtherPaths(view, name, f.Node.ID, f.Token) {
		if former := s.ask(ctx, view.Nodes.Get(f.Node.ID), r.Name); former.Error == "" && former.Token != f.Token {
			return r.Name
		}
	}
	return ""
}

// askAll returns the answers of all nodes, by name.
func (s Router) askAll(ctx context.Context, view *store.View, names ...string) map[string][]volumestatus.Found {
	nodes, all := slices.Collect(view.Nodes.All()), map[string][]volumestatus.Found{}
	for _, name := range names {
		all[name] = make([]volumestatus.Found, len(nodes))
	}
	var asking panics.WaitGroup
	for i, n := range nodes {
		asking.Go(func() {
			var questions panics.Group
			questions.SetLimit(maxQuestions)
			for name, answers := range all {
				questions.Go(func() error {
					answers[i] = s.ask(ctx, n, path.Clean(name))
					return nil
				})
			}
			_ = questions.Wait() // always nil
		})
	}
	asking.Wait()
	return all
}

func (s Router) ask(ctx context.Context, n *swarmv1.Node, name string) volumestatus.Found {
	engines := s.Engines.Volumes()
	node := volumestatus.Node{ID: n.GetId(), Hostname: n.GetDescription().GetHostname()}
	node.Down = tasks.NodeDown(n) || n.GetDescription() == nil
	if node.Down {
		return volumestatus.Found{Node: node, Error: fmt.Sprintf("node %s is down", node)}
	}
	_, isListed := engines.Inventories()[node.ID]
	if !isListed && !extension.CapabilitiesOf(n.GetDescription()).MovesVolumes {
		return volumestatus.Found{Node: node, Blind: true, Error: "managers cannot use the engine of node " + node.String()}
	}
	f, err := engines.Inspect(ctx, node.ID, name)
	found := volumestatus.Found{Node: node, Exists: f.Exists, KeepsData: f.KeepsData, Token: f.Token, Writer: f.Writer}
	if err == nil && f.Exists {
		found.Empty, err = engines.IsEmpty(ctx, node.ID, name)
	}
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("node %s has not answered within %s", node, askTimeout)
	}
	if err != nil {
		return volumestatus.Found{Node: node, Blind: errors.Is(err, localvolume.ErrNoDirectories), Error: err.Error()}
	}
	return found
}
