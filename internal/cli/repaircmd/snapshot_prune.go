package repaircmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/cli/screen"
	"github.com/skep/skep/internal/lib/restic"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/model/snapshot"
	"github.com/skep/skep/internal/swarm/ops/snapshots/catalog"
)

type snapshotPruneFlags struct {
	retention catalog.Retention
	dryRun    bool
}

func newSnapshotPruneCommand() *cobra.Command {
	var f snapshotPruneFlags
	cmd := &cobra.Command{
		Use: "prune [flags] REPOSITORY", Short: "Remove old snapshots without the swarm, and free their room", Args: cobra.ExactArgs(1),
		Long: `Remove old snapshots, or all of a stack that is gone, and free their room.

This runs restic on this machine, and needs no swarm. Use it where the managers may not delete.
It ` + command.LossHelp + `. Credentials are given as for setup.`,
		Example: `  skep snapshot prune --keep within=30d,monthly=12 /srv/restic/skep
  skep snapshot prune --remove oldblog /srv/restic/skep`,
		RunE: f.run,
	}
	cmd.Flags().StringVar(&f.retention.Keep, "keep", snapshot.KeepAll, "`RULES` for which snapshots to keep")
	cmd.Flags().StringSliceVar(&f.retention.Remove, "remove", nil, "remove all snapshots of the stacks with these `NAMES`")
	cmd.Flags().StringVar(&f.retention.Swarm, "swarm", "", swarmUsage)
	cmd.Flags().BoolVar(&f.dryRun, "dry-run", false, "only show the plan")
	command.AddYesFlag(cmd)
	return withCredentials(cmd)
}

func (f *snapshotPruneFlags) check(cmd *cobra.Command) error {
	if _, err := snapshot.KeepFlags(f.retention.Keep); err != nil {
		return command.Usagef("%v", err)
	}
	switch {
	case !cmd.Flags().Changed("keep") && len(f.retention.Remove) == 0:
		return command.Usagef("give --keep, such as within=30d,monthly=12, or --remove")
	case !restic.IsInstalled():
		return errors.New("restic is not installed on this machine")
	}
	return nil
}

func (f *snapshotPruneFlags) run(cmd *cobra.Command, args []string) error {
	if err := f.check(cmd); err != nil {
		return err
	}
	repository, err := readRepository(cmd, args[0])
	if err != nil {
		return err
	}
	runDir, err := os.MkdirTemp(os.Getenv("XDG_RUNTIME_DIR"), "skep-restic")
	if err != nil {
		return err
	}
	defer os.RemoveAll(runDir)
	ctx := cmd.Context()
	out := cmd.OutOrStdout()
	c := &catalog.Catalog{Client: &restic.Client{Repository: *repository, RunDir: runDir}}
	plan, err := c.PlanPrune(ctx, f.retention, time.Now())
	if err != nil {
		return fmt.Errorf("cannot open the repository %s: %w", repository, err)
	}
	if err := f.printPlan(out, c, plan); err != nil || f.dryRun {
		return err
	}
	if err := command.ConfirmLoss(cmd, fmt.Sprintf("This deletes %s for good.", words.Count(len(plan.Expired), "snapshot"))); err != nil {
		return err
	}
	if _, err := c.Ask(ctx, "unlock"); err != nil { // this removes only the locks of programs that have ended
		return err
	}
	// In a damaged repository, an expired snapshot may be the last good one.
	if err := c.Run(ctx, "check"); err != nil {
		return fmt.Errorf("nothing was removed, because the repository must pass a check first: %w", err)
	}
	if err := c.Prune(ctx, plan); err != nil {
		return err
	}
	room := "All unused room is free."
	if len(plan.Unfinished) > 0 {
		room = "A later run frees the room."
	}
	fmt.Fprintf(out, "Removed %s. %s\n", words.Count(len(plan.Expired), "snapshot"), room)
	return nil
}

// stackPlan is what happens to the snapshots of one stack of one swarm.
type stackPlan struct {
	swarm, stack  string
	kept, removed int
	newest        time.Time
}

// printPlan prints a row for each stack. It fails if the flags name what the repository lacks.
func (f *snapshotPruneFlags) printPlan(out io.Writer, c *catalog.Catalog, plan *catalog.Pruning) error {
	rows := f.stackPlans(c, plan)
	if len(rows) == 0 && f.retention.Swarm != "" {
		return fmt.Errorf("the repository has no snapshot of a swarm %q", f.retention.Swarm)
	}
	for _, stack := range f.retention.Remove {
		if !slices.ContainsFunc(rows, func(row *stackPlan) bool { return row.stack == stack }) && !slices.Contains(plan.Unmarked, stack) {
			return fmt.Errorf("the repository has no snapshot of a stack %q", stack)
		}
	}
	table := screen.NewTable(out)
	fmt.Fprintln(table, "STACK\tSWARM\tNEWEST\tKEEP\tREMOVE")
	for _, row := range rows {
		fmt.Fprintf(table, "%s\t%.12s\t%s\t%d\t%d\n", words.Printable(row.stack), words.Printable(row.swarm),
			row.newest.Local().Format("2006-01-02 15:04 MST"), row.kept, row.removed)
	}
	if err := table.Flush(); err != nil {
		return err
	}
	for _, row := range rows {
		if slices.Contains(f.retention.Remove, row.stack) && time.Since(row.newest) < 48*time.Hour {
			fmt.Fprintf(out, "Warning: %q was saved within the last two days, so it may not be gone.\n", row.stack)
		}
	}
	for _, stack := range plan.Unfinished {
		fmt.Fprintf(out, "Warning: an upload of %q is unfinished, so no room is freed. If that stack is gone, add --remove.\n", stack)
	}
	if keep := f.retention.Keep; keep != snapshot.KeepAll && !strings.Contains(keep, "within=") {
		fmt.Fprintln(out, "Warning: without a rule such as within=30d, an intruder's forged snapshots can displace all real ones.")
	}
	return nil
}

func (f *snapshotPruneFlags) stackPlans(c *catalog.Catalog, plan *catalog.Pruning) (rows []*stackPlan) {
	for _, e := range c.Entries {
		if !strings.HasPrefix(e.Swarm, f.retention.Swarm) {
			continue
		}
		i := slices.IndexFunc(rows, func(row *stackPlan) bool { return row.swarm == e.Swarm && row.stack == e.Stack })
		if i < 0 {
			i = len(rows)
			rows = append(rows, &stackPlan{swarm: e.Swarm, stack: e.Stack})
		}
		rows[i].newest = e.Time
		if slices.Contains(plan.Expired, e) {
			rows[i].removed++
		} else {
			rows[i].kept++
		}
	}
	slices.SortStableFunc(rows, func(a, b *stackPlan) int { return cmp.Compare(a.stack, b.stack) })
	return rows
}
