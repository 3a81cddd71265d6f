package repaircmd

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/swarm/node"
)

func newRecoverCommand() *cobra.Command {
	var stateDir, advertise, unlockKeyFile string
	var apply bool
	cmd := &cobra.Command{
		Use:   "recover [flags]",
		Short: "Recover a swarm that has lost its quorum",
		Long: `Recover a swarm that has permanently lost the majority of its managers.

The swarm continues with a single manager. Stop skep on that manager, then run this
command there. Without --apply, it only prints what it would do. If a majority of
managers can be started again, do that instead: then no data is lost.

If several managers are left, use the one with the longest Raft log.`,
		Example: `  skep recover
  skep recover --apply && skep daemon`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if err := command.CheckStateDir(stateDir); err != nil {
				return err
			}
			unlockKey, err := command.Secret("--unlock-key", "", unlockKeyFile, os.Getenv("SKEP_UNLOCK_KEY"))
			if err != nil {
				return err
			}
			plan, err := node.NewRecovery(stateDir, unlockKey, advertise)
			if err != nil {
				return err
			}
			defer func() {
				if cerr := plan.Close(); err == nil {
					err = cerr
				}
			}()
			out := cmd.OutOrStdout()
			if _, err := fmt.Fprintln(out, plan.String()+describeHomes(plan.Volumes)); err != nil {
				return err
			}
			if !apply {
				_, err := fmt.Fprintln(out, "Nothing was changed. Run the command again with --apply to recover the swarm.")
				return err
			}
			if err := plan.Apply(); err != nil {
				return err
			}
			_, err = fmt.Fprintln(out, "Recovery complete. Start this manager with skep daemon, then join other managers.")
			return err
		},
	}
	flags := cmd.Flags()
	flags.StringVarP(&stateDir, "state-dir", "d", command.DefaultStateDir, "`DIRECTORY` with the manager's state")
	flags.BoolVar(&apply, "apply", false, "recover the swarm instead of only printing the plan")
	flags.StringVar(&advertise, "advertise-addr", "", "new `ADDRESS` of the manager, if it has changed")
	flags.StringVar(&unlockKeyFile, "unlock-key-file", "", "`FILE` with the swarm's unlock key, if autolock is enabled (default: $SKEP_UNLOCK_KEY)")
	return cmd
}
