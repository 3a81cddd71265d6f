// Package swarmcmd has the commands that run a swarm.
package swarmcmd

import "github.com/spf13/cobra"

// Commands returns the commands of this group.
func Commands() []*cobra.Command {
	return []*cobra.Command{
		newInstallCommand(), newSocketCommand(), newDaemonCommand(), newTakeoverCommand(), newUICommand(),
		newImageCommand(), newVolumeCommand(), newUserCommand(), newDrainCommand(), newNotifyCommand(),
	}
}
