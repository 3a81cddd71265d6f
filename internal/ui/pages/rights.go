package pages

import (
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/ui/model"
)

// rights say which actions a page offers.
type rights struct {
	ReadOnly bool // none, and no terminals
	Admin    bool // also those on nodes, containers and volumes
	// OwnStacks is set if the user sees only some stacks. Sums over tasks and lists of users lack the others.
	OwnStacks bool
}

func rightsOf(v *model.View, readOnly bool) rights {
	return rights{
		ReadOnly: readOnly || !v.Allows(access.Deployer), Admin: !readOnly && v.Allows(access.Admin),
		OwnStacks: !v.User.SeesAll(),
	}
}

// isHidden reports whether the user's role has nothing to see in a section of the navigation.
func isHidden(v *model.View, section string) bool {
	return (section == "secrets" || section == "configs") && !v.Allows(access.Deployer)
}
