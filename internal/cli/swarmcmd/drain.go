package swarmcmd

import (
	"context"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/model/drainstatus"
)

func newDrainCommand() *cobra.Command {
	var d nodeDrain
	var shutdown bool
	var timeout time.Duration
	cmd := command.WithClient(&cobra.Command{
		Use:   "drain [flags] NODE",
		Short: "Drain a node, and wait until its machine may be switched off",
		Long: `Drain a node, and wait until its machine may be switched off; the exit status is 0 then.

It changes nothing if the managers need the node for their majority, if the data of a
replica cannot move, or if a task would not start again. The managers carry the drain
out, so it continues if this command ends. Containers that are not tasks keep running.
A reboot needs no drain.`,
		Example: `  skep drain n2
  skep drain --keep-data n2`,
		Args: func(cmd *cobra.Command, args []string) error {
			if shutdown {
				return cobra.ExactArgs(0)(cmd, args)
			}
			return cobra.ExactArgs(1)(cmd, args)
		},
	}, func(cmd *cobra.Command, daemon *skepclient.Client, args []string) error {
		ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
		defer cancel()
		if shutdown {
			return daemon.DrainForShutdown(ctx)
		}
		d.daemon, d.name, d.out = daemon, args[0], cmd.OutOrStdout()
		return d.run(ctx)
	})
	flags := cmd.Flags()
	flags.BoolVar(&d.keepData, "keep-data", false, "move no data: its replicas stop, and wait until the node is active")
	flags.BoolVar(&d.force, "force", false, "accept the loss of the majority, of a task, or of a task's directory")
	flags.BoolVar(&d.dryRun, "dry-run", false, "only show what would happen; the exit status is 1 if the drain would be refused")
	flags.DurationVar(&timeout, "timeout", 30*time.Minute, "`DURATION` after which the command fails")
	flags.BoolVar(&shutdown, "shutdown", false,
		"for init systems, without NODE: end all tasks of the node at --host until its skep restarts")
	for _, ofDrain := range []string{"dry-run", "keep-data", "force"} {
		cmd.MarkFlagsMutuallyExclusive(ofDrain, "shutdown")
	}
	return cmd
}

// drainPollInterval is the time between two requests for the status of a drain.
const drainPollInterval = time.Second

// nodeDrain is one run of skep drain.
type nodeDrain struct {
	daemon                  *skepclient.Client
	name                    string
	keepData, force, dryRun bool
	out                     io.Writer
}

func (d *nodeDrain) run(ctx context.Context) error {
	id, err := d.begin(ctx)
	if err != nil || d.dryRun {
		return err
	}
	fmt.Fprintf(d.out, "Draining %s. To use it again: docker node update --availability active %[1]s\n", d.name)
	status, err := d.follow(ctx, id)
	if err != nil {
		return err
	}
	if problems := d.problems(status.Risks, status.Blocked); problems != "" {
		return fmt.Errorf("%s is not ready to be switched off:%s", d.name, problems)
	}
	if len(status.Left) > 0 {
		fmt.Fprintf(d.out, "Note:%s\n", bullets(status.Left))
	}
	fmt.Fprintf(d.out, "%s may be switched off.\n", d.name)
	return nil
}

// begin drains the node if nothing blocks that, and returns its ID. A dry run ends after the same check.
func (d *nodeDrain) begin(ctx context.Context) (id string, err error) {
	found, err := d.daemon.NodeInspect(ctx, d.name, client.NodeInspectOptions{})
	if err != nil {
		return "", err
	}
	n := found.Node
	status, err := d.daemon.PlanDrain(ctx, n.ID, d.keepData)
	if err != nil {
		return "", err
	}
	if d.dryRun && len(status.Effects) > 0 {
		fmt.Fprintf(d.out, "In a drain of %s:%s\n", d.name, bullets(status.Effects))
	}
	if problems := d.problems(status.Risks, status.Immovable); problems != "" {
		return "", fmt.Errorf("cannot drain %s, and nothing was changed:%s", d.name, problems)
	}
	if len(status.Risks) > 0 {
		fmt.Fprintf(d.out, "--force accepts:%s\n", bullets(status.Risks))
	}
	if d.dryRun {
		_, err := fmt.Fprintf(d.out, "%s can be drained. Nothing was changed.\n", d.name)
		return n.ID, err
	}
	return n.ID, d.daemon.Drain(ctx, n, d.keepData)
}

// follow prints each new step of the drain, until nothing is under way. The status must be the same twice, because
// the managers' components react to each other's changes with a short delay.
func (d *nodeDrain) follow(ctx context.Context, id string) (drainstatus.Status, error) {
	var last drainstatus.Status
	printed := map[string]bool{}
	for backoff.Sleep(ctx, drainPollInterval) == nil {
		status, err := d.daemon.DrainStatus(ctx, id)
		switch {
		case ctx.Err() != nil:
			continue
		case skepclient.IsFinal(err):
			return status, err
		case err != nil:
			status.Moving = []string{err.Error()}
		case !status.Drained:
			return status, fmt.Errorf("%s is no longer drained; moves of volumes that have begun go on", d.name)
		case len(status.Moving) == 0 && reflect.DeepEqual(status, last):
			return status, nil
		}
		for _, step := range status.Moving {
			if !printed[step] {
				fmt.Fprintln(d.out, "  "+words.Printable(step))
			}
			printed[step] = true
		}
		last = status
	}
	return last, fmt.Errorf("the drain of %s continues, and has not ended yet:%s", d.name,
		bullets(slices.Concat(last.Moving, last.Blocked)))
}

// problems returns the lines of an error with the ways out, or "" if nothing blocks the drain.
func (d *nodeDrain) problems(risks, data []string) (text string) {
	if len(risks) > 0 && !d.force {
		text = bullets(risks) + "\nTo accept that, add --force."
	}
	if len(data) > 0 {
		text += bullets(data) + "\nWith --keep-data, such replicas stop and wait for the node."
	}
	return text
}

// bullets returns a list in which each item begins a new line.
func bullets(items []string) string {
	var b strings.Builder
	for _, item := range items {
		b.WriteString("\n- " + words.Printable(item))
	}
	return b.String()
}
