package placement

import (
	"slices"
	"strings"

	"github.com/skep/skep/internal/lib/words"
)

// whitelistFilter selects nodes that are in every whitelist.
type whitelistFilter struct{}

func (whitelistFilter) name() string { return "whitelist" }

func (whitelistFilter) admits(n *Node, q *query) bool {
	for _, names := range q.Whitelists {
		if !slices.Contains(names, n.Name) {
			return false
		}
	}
	return true
}

func (whitelistFilter) conditions(q *query) []string {
	entries := make([]string, len(q.Whitelists))
	for i, names := range q.Whitelists {
		entries[i] = nodeKey + Equal.String() + strings.Join(names, "|")
	}
	return entries
}

func (whitelistFilter) reason(*Node, *query) string { return "not in the whitelist" }

// ParseWhitelist parses the value after "whitelist:", such as "node==node-1|node-2", and returns
// the names of the allowed nodes. Any key is accepted. Exclusions, preferences and patterns are
// not supported in whitelists and return an [*ExpressionError].
func ParseWhitelist(s string) ([]string, error) {
	e, err := splitExpression(s)
	if err != nil {
		return nil, err
	}
	if e.Operator != Equal || e.Soft || strings.ContainsAny(e.Value, "*/") {
		return nil, invalid(s, "Whitelist '"+words.Shorten(s, 100)+"' is invalid: write node==NAME|NAME with whole names; to exclude or to prefer nodes, or to use a pattern, write a constraint such as node!=NAME, node==~NAME or node==web-*")
	}
	names := slices.DeleteFunc(strings.Split(e.Value, "|"), func(name string) bool { return name == "" })
	if len(names) == 0 {
		return nil, invalid(s, "Value '"+words.Shorten(e.Value, 100)+"' is invalid: write the name of at least one node, as in node==node-1|node-2")
	}
	return names, nil
}
