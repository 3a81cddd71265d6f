// Package stackcmd has the commands that work with the stack of a Compose file.
package stackcmd

import "github.com/spf13/cobra"

// Commands returns the commands of this group.
func Commands() []*cobra.Command {
	return []*cobra.Command{
		newDeployCommand(), newStatusCommand(), newPSCommand(), newLogsCommand(), newRunCommand(), newExecCommand(),
		newRestartCommand(), newStopCommand(), newStartCommand(), newDownCommand(),
		newForwardCommand(), newHistoryCommand(), newRollbackCommand(),
	}
}
