// Package standalonecmd has the commands that put one Docker API in front of engines, without a swarm.
package standalonecmd

import "github.com/spf13/cobra"

// Commands returns the commands of this group.
func Commands() []*cobra.Command {
	return []*cobra.Command{
		newManageCommand(), newJoinCommand(), newListCommand(), newCreateCommand(), newHubCommand(),
	}
}
