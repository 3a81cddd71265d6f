package swarmcmd

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

func newVolumeCommand() *cobra.Command {
	cmd := command.WithSubcommandsOnly(&cobra.Command{Use: "volume", Short: "Find, move and back up the data of local volumes"},
		"create", "inspect", "prune", "remove", "rm")
	cmd.AddCommand(newVolumeListCommand(), newVolumeMoveCommand(), newVolumeUseCommand(), newVolumeGiveUpCommand(),
		newVolumeExportCommand(), newVolumeImportCommand(), newVolumeFailoverCommand())
	return cmd
}

// withPlan adds the flags and the help of a command that loses writes. subject begins the sentence about its plan.
func withPlan(subject string, cmd *cobra.Command) *cobra.Command {
	cmd.Long += "\n\n" + subject + " " + command.LossHelp + ". In a project's directory, a volume may have its name in the Compose file."
	command.AddPlanFlags(cmd)
	return cmd
}

func newVolumeUseCommand() *cobra.Command {
	var f volumeFlags
	return command.WithClient(withPlan("The command", f.withProject(&cobra.Command{
		Use:   "use [flags] VOLUME NODE [OLDER_COPY]",
		Short: "Make the copy of a volume on a node the current one",
		Long: `Make the copy of a volume on a node the current one.

Use it if several nodes have a volume and the swarm cannot tell which is current, or to
go back to an older copy. Tasks that mount the volume then run on NODE, which is a
hostname or an ID. No file is copied or deleted: the copy that was current stays as an
older one. The command is refused while a task writes to that copy.

If the copy has another name on NODE, give that too, as skep volume ls shows it. Its files
are then copied into VOLUME, which needs room for them.

VOLUME may be the absolute path of a directory.`,
		Example: `  skep volume use shop_db n2
  skep volume use /srv/uploads n2
  skep volume use shop_db n2 shop_db.older-20270104-031500`,
		Args: cobra.MatchAll(cobra.RangeArgs(2, 3), func(cmd *cobra.Command, args []string) error { return allVolumes(cmd, args[:1]) }),
	})), func(cmd *cobra.Command, manager *skepclient.Client, args []string) error {
		if err := f.expandNames(cmd, manager, args[:1]); err != nil {
			return err
		}
		older := strings.TrimPrefix(strings.Join(args[2:], ""), args[1]+"/")
		plan := dataPlan{names: args[:1], describe: describeUse(args[1], older)}
		if goesOn, err := plan.confirm(cmd, manager); !goesOn {
			return err
		}
		if len(args) == 3 {
			return useOlderCopy(cmd.Context(), manager, args[0], args[1], older, cmd.OutOrStdout())
		}
		return useVolume(cmd.Context(), manager, args[0], args[1], cmd.OutOrStdout())
	})
}

func useOlderCopy(ctx context.Context, manager *skepclient.Client, name, node, older string, out io.Writer) error {
	result, err := manager.UseOlderCopy(ctx, name, node, older)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "%s on %s has the data of %s, which also stays. Tasks that mount it run there.\n", name, node, older)
	if result.Older != "" {
		fmt.Fprintf(out, "Its former data stays as %s.\n", words.Printable(result.Older))
	}
	return nil
}

func useVolume(ctx context.Context, manager *skepclient.Client, name, node string, out io.Writer) error {
	before, _ := manager.Volume(ctx, name) // without a record, it has no standby
	resp, err := manager.UseVolume(ctx, name, node, "")
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "The copy of %s on %s is the current one. Tasks that mount it run there.\n", name, node)
	fmt.Fprintln(out, "No file was deleted; skep volume ls shows the other copies.")
	staysAtHome := before.Current != nil && isNode(before.Current.Node, node)
	if s := before.Standby; s != nil && s.Node != nil && !s.Time.IsZero() && !staysAtHome {
		fmt.Fprintf(out, "Warning: that is not the standby, which has the data of %s and may be newer. It becomes the "+
			"volume %s. To go on with that, stop the service, and run skep volume use %s %s %[2]s\n",
			s.TimeText(), localvolume.OlderName(name, s.Time), name, nodeArgument(*s.Node))
	}
	if !resp.Verified {
		fmt.Fprintf(out, "Warning: %s could not be asked whether it has the volume.\n", node)
	}
	return nil
}

func newVolumeGiveUpCommand() *cobra.Command {
	var f volumeFlags
	return command.WithClient(withPlan("The command", f.withProject(&cobra.Command{
		Use:   "give-up [flags] VOLUME...",
		Short: "Let a service start without the data of a volume",
		Long: `Let a service start without the data of a volume.

Use it if the data is lost, or its node will not return: tasks wait even after docker
node rm. The next task starts with an empty volume. No file is deleted: if the node
returns, skep volume ls shows its data as an older copy, and skep volume use goes back
to it. The command is refused while a task writes to the volume.

VOLUME may be the absolute path of a directory. Its next task needs a node on which that
directory is empty.`,
		Example: `  skep volume give-up shop_db`,
		Args:    cobra.MatchAll(cobra.MinimumNArgs(1), allVolumes),
	})), func(cmd *cobra.Command, manager *skepclient.Client, args []string) error {
		if err := f.expandNames(cmd, manager, args); err != nil {
			return err
		}
		plan := dataPlan{names: args, describe: describeGiveUp}
		if goesOn, err := plan.confirm(cmd, manager); !goesOn {
			return err
		}
		for _, name := range args {
			if err := manager.GiveUpVolume(cmd.Context(), name); err != nil {
				return err
			}
			fmt.Fprintf(cmd.OutOrStdout(), "Gave up the volume %s. The next task that mounts it starts with an "+
				"empty volume.\nNo file was deleted. To go back to a copy: skep volume use %[1]s NODE\n", name)
		}
		return nil
	})
}

// allVolumes checks that all arguments can be names of volumes. Other names would lead to another route.
func allVolumes(_ *cobra.Command, args []string) error {
	for _, name := range args {
		if strings.Index(name, "/") > 0 {
			return command.Usagef("%q is not the name of a volume: give the name without a node, or the absolute path of a "+
				"directory, as skep volume ls shows it", name)
		}
	}
	return nil
}

// volumeFirst accepts n arguments, of which the first is a volume.
func volumeFirst(n int) cobra.PositionalArgs {
	return cobra.MatchAll(cobra.ExactArgs(n), func(cmd *cobra.Command, args []string) error {
		return allVolumes(cmd, args[:1])
	})
}
