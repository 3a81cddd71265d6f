package actions

import "github.com/skep/skep/internal/ui/model"

// idOf returns the ID of the object with the ID or name ref. It returns ref if the view does not have exactly one.
func idOf(view *model.View, kind, ref string) string {
	ofContent := func(s *model.Secret) (string, string) { return s.ID, s.Name }
	switch kind {
	case "service":
		return onlyID(view.Services, ref, func(s *model.Service) (string, string) { return s.ID, s.Name })
	case "node": // unlike View.Node, which chooses among nodes with one name
		return onlyID(view.Nodes, ref, func(n *model.Node) (string, string) { return n.ID, n.Name })
	case "network":
		return onlyID(view.Networks, ref, func(n *model.Network) (string, string) { return n.ID, n.Name })
	case "secret":
		return onlyID(view.Secrets, ref, ofContent)
	case "config":
		return onlyID(view.Configs, ref, ofContent)
	case "task":
		if t := view.Task(ref); t != nil {
			return t.ID
		}
	case "container":
		if c := view.Container(ref); c != nil {
			return c.ID
		}
	}
	return ref
}

func onlyID[T any](all []T, ref string, identify func(T) (id, name string)) string {
	var named []string
	for _, object := range all {
		id, name := identify(object)
		if id == ref {
			return ref
		}
		if name == ref {
			named = append(named, id)
		}
	}
	if len(named) == 1 {
		return named[0]
	}
	return ref
}
