// Package repaircmd has the commands that examine, back up and repair a swarm.
package repaircmd

import "github.com/spf13/cobra"

// Commands returns the commands of this group.
func Commands() []*cobra.Command {
	return []*cobra.Command{
		newSwarmDoctorCommand(), newNetCommand(), newSnapshotCommand(), newBackupCommand(),
		newRestoreCommand(), newRecoverCommand(), newReconnectCommand(),
	}
}
