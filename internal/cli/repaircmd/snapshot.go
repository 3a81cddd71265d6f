package repaircmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/cli/volumetext"
	"github.com/skep/skep/internal/deploy"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/model/snapshot"
)

func newSnapshotCommand() *cobra.Command {
	cmd := command.WithSubcommandsOnly(&cobra.Command{Use: "snapshot", Short: "Save stacks with their data, and bring them back"})
	create := command.WithClient(&cobra.Command{
		Use: "create [flags] [STACK...]", Short: "Save stacks now", Example: "  skep snapshot create shop",
		Long: "Save stacks now. Without STACK, save all stacks and the swarm's state.",
	}, createSnapshots)
	cmd.AddCommand(newSnapshotSetupCommand(), create, newSnapshotListCommand(), newSnapshotRestoreCommand())
	return cmd
}

func createSnapshots(cmd *cobra.Command, api *skepclient.Client, stacks []string) error {
	out := volumetext.NewProgress(cmd.OutOrStdout())
	defer out.ClearBar()
	_, err := api.PostSnapshots(cmd.Context(), snapshot.CreatePath, snapshot.CreateRequest{Stacks: stacks}, out.ShowEvent)
	return err
}

func newSnapshotSetupCommand() *cobra.Command {
	var request snapshot.SetupRequest
	cmd := command.WithClient(&cobra.Command{
		Use: "setup [flags] [REPOSITORY]", Short: "Save all stacks regularly to a restic repository", Args: cobra.MaximumNArgs(1),
		Long: `Save all stacks to a restic repository, now and regularly. It is created if there is none.

Credentials such as AWS_ACCESS_KEY_ID come from the environment, as for restic.
Without REPOSITORY, the command changes only what its flags say, and prints the settings.`,
		Example: "  skep snapshot setup --ssh-key backup.key sftp:backup@vault.example.com:skep",
	}, func(cmd *cobra.Command, api *skepclient.Client, args []string) (err error) {
		if request.Off && (len(args) > 0 || request.Schedule != "" || request.Keep != "") {
			return command.Usagef("--off takes no repository and no other setting")
		}
		if request.Repository, err = readRepository(cmd, strings.Join(args, "")); err != nil {
			return err
		}
		out := volumetext.NewProgress(cmd.OutOrStdout())
		_, err = api.PostSnapshots(cmd.Context(), snapshot.SetupPath, request, out.ShowEvent)
		if err != nil || request.Repository == nil {
			return err
		}
		out.Printf("Keep the address, the credentials and the password away from these machines: " +
			"after their loss, nothing can be restored without all three.")
		return createSnapshots(cmd, api, nil)
	})
	cmd.Flags().StringVar(&request.Schedule, "schedule", "", "`CRON` line that says when to save (at first "+snapshot.DefaultSchedule+", in UTC)")
	cmd.Flags().StringVar(&request.Keep, "keep", "", "`RULES` for the snapshots that stay, or all (at first "+snapshot.DefaultKeep+")")
	cmd.Flags().BoolVar(&request.Off, "off", false, "stop saving, and forget the repository; its snapshots stay")
	return withCredentials(cmd)
}

func newSnapshotListCommand() *cobra.Command {
	var from string
	var asJSON bool
	cmd := command.WithClient(&cobra.Command{
		Use: "ls [flags] [STACK...]", Aliases: []string{"list"}, Short: "List the snapshots",
		Long: "List the snapshots in the repository, the oldest first.", Example: "  skep snapshot ls shop",
	}, func(cmd *cobra.Command, api *skepclient.Client, stacks []string) (err error) {
		request := snapshot.ListRequest{Stacks: stacks}
		if request.From, err = readRepository(cmd, from); err != nil {
			return err
		}
		found, err := api.PostSnapshots(cmd.Context(), snapshot.ListPath, request, volumetext.NewProgress(cmd.ErrOrStderr()).ShowEvent)
		if err != nil {
			return err
		}
		if asJSON {
			return command.PrintJSON(cmd, command.NonNil(found.Snapshots))
		}
		row := "%s\t%s\t%s\t%[4]s\n"
		if slices.ContainsFunc(found.Snapshots, func(s snapshot.Summary) bool { return s.Swarm != found.Snapshots[0].Swarm }) {
			row = "%s\t%s\t%s\t%s\t%s\n"
		}
		table := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 3, ' ', 0)
		fmt.Fprintf(table, row, "ID", "STACK", "TIME", "SIZE", "SWARM")
		for _, s := range found.Snapshots {
			fmt.Fprintf(table, row, words.Printable(s.ID), words.Printable(s.Stack), s.Time.Local().Format("2006-01-02 15:04:05 MST"),
				volumetext.Size(s.Size), words.Printable(s.Swarm))
		}
		return table.Flush()
	})
	cmd.Flags().StringVar(&from, "from", "", fromUsage)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print a JSON array")
	return withCredentials(cmd)
}

type snapshotRestoreFlags struct {
	request snapshot.RestoreRequest
	from    string
	timeout time.Duration
}

func newSnapshotRestoreCommand() *cobra.Command {
	var f snapshotRestoreFlags
	cmd := command.WithClient(&cobra.Command{
		Use: "restore [flags] [STACK...|ID...]", Short: "Return stacks and their data to snapshots: plan, apply, and wait",
		Long: `Return stacks and their data to snapshots: plan, apply, and wait.

STACK stands for its newest snapshot. The data that is replaced stays as an older copy.`,
		Example: `  skep snapshot restore --as trial shop
  skep snapshot restore --all --ssh-key backup.key --from sftp:backup@vault.example.com:skep`,
	}, f.run)
	cmd.Flags().StringVar(&f.from, "from", "", fromUsage)
	cmd.Flags().BoolVar(&f.request.All, "all", false, "restore all stacks that existed at the time of the newest snapshot")
	cmd.Flags().StringVar(&f.request.As, "as", "", "rehearse in an isolated stack with this `NAME`, and leave the original alone")
	cmd.Flags().StringVar(&f.request.Node, "node", "", "the hostname or ID of the `NODE` that gets all data")
	cmd.Flags().BoolVar(&f.request.DryRun, "dry-run", false, "only show the plan")
	cmd.Flags().DurationVar(&f.timeout, "timeout", 10*time.Minute, "how long to wait for the services, without the transfer")
	command.AddYesFlag(cmd)
	return withCredentials(cmd)
}

func (f *snapshotRestoreFlags) run(cmd *cobra.Command, api *skepclient.Client, args []string) (err error) {
	switch {
	case f.request.All == (len(args) > 0):
		return command.Usagef("give either --all, or stacks or IDs that skep snapshot ls shows")
	case cmd.Flags().Changed("as") && (f.request.As == "" || len(args) != 1): // an unset variable must not restore the original
		return command.Usagef("--as needs a name, and one stack or ID")
	case f.timeout <= 0:
		return command.Usagef("--timeout must be more than 0")
	}
	if f.request.From, err = readRepository(cmd, f.from); err != nil {
		return err
	}
	out := volumetext.NewProgress(cmd.OutOrStdout())
	defer out.ClearBar()
	dryRun := f.request
	dryRun.Snapshots, dryRun.DryRun = args, true
	planned, err := api.PostSnapshots(cmd.Context(), snapshot.RestorePath, dryRun, out.ShowEvent)
	if err != nil {
		return err
	}
	for _, line := range planned.Plan {
		fmt.Fprintln(out, words.Printable(line))
	}
	if f.request.DryRun {
		return nil
	}
	if err := command.Confirm(cmd, fmt.Sprintf("This changes the swarm at %s.", api)); err != nil {
		return err
	}
	// Only IDs are sent: a name may stand for a newer snapshot by now.
	f.request.All = false
	targets := map[string]string{}
	for _, s := range planned.Snapshots {
		f.request.Snapshots = append(f.request.Snapshots, s.ID)
		targets[cmp.Or(f.request.As, s.Stack)] = s.ID
	}
	return deploy.Restore(cmd.Context(), deploy.Config{API: api, Timeout: f.timeout, Progress: out}, targets, func(ctx context.Context) error {
		_, err := api.PostSnapshots(ctx, snapshot.RestorePath, f.request, out.ShowEvent)
		if err == nil && f.request.As != "" {
			out.Printf("Look at the rehearsal with skep forward --stack %s SERVICE PORT, or skep run --stack %[1]s SERVICE COMMAND.", f.request.As)
			out.Printf("Remove it with docker stack rm %s. Its data stays until you remove that too; see skep volume ls.", f.request.As)
		}
		return err
	})
}
