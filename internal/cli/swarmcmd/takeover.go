package swarmcmd

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/docker/dockerhost"
	"github.com/skep/skep/internal/lib/dockersocket"
	"github.com/skep/skep/internal/takeover"
	"github.com/skep/skep/internal/takeover/tasks"
)

func newTakeoverCommand() *cobra.Command {
	t := takeover.Takeover{}
	var dryRun, moveTasks bool
	var tokenFile string
	var order tasks.Options
	cmd := &cobra.Command{
		Use:   "takeover [flags]",
		Short: "Move the managers of a running Docker swarm to skep, and back",
		Long: `Move the managers of a running Docker swarm to skep, and back.

Run it on each machine that is to manage the swarm, beside skep daemon. This machine's
skep joins as a manager that runs no tasks. When enough have joined, Docker's managers
become workers. Their tasks go on, and so do the networks between them.

The command first says what it will do. It can be interrupted at any point: run it again
to go on, or run it with --back to return to Docker's managers.

The tasks remain on Docker's engines, which are workers from then on. With --tasks, which
you run on one machine, each task is replaced by one on a node of skep,
and the engines leave the swarm. There is no way back from that, so the command
` + command.LossHelp + ".",
		Example: `  skep takeover --dry-run
  skep takeover
  skep takeover --back
  skep takeover --tasks`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !moveTasks && (cmd.Flags().Changed("at-once") || cmd.Flags().Changed("first")) {
				return command.Usagef("--at-once and --first need --tasks")
			}
			if tokenFile != "" && len(t.Remotes) == 0 {
				return command.Usagef("--token-file needs the address of a manager: set it with --join")
			}
			var err error
			if t.Token, err = command.Secret("--token", "", tokenFile, os.Getenv("SKEP_JOIN_TOKEN")); err != nil {
				return err
			}
			if len(t.Remotes) > 0 && t.Token == "" {
				return command.Usagef("--join needs --token-file: docker swarm join-token manager shows the token on a manager")
			}
			t.Skep, t.Out = cmp.Or(t.Skep, os.Getenv("SKEP_HOST"), command.DefaultDaemonHost), cmd.OutOrStdout()
			if path, ok := strings.CutPrefix(t.Engine, "unix://"); ok {
				t.Engine = "unix://" + dockersocket.EnginePath(path)
			}
			if err := t.Connect(); err != nil {
				return err
			}
			defer t.Close()
			if moveTasks {
				return runMove(cmd, t.Skep, order, dryRun)
			}
			plan, err := t.Check(cmd.Context())
			if _, werr := fmt.Fprintln(t.Out, plan); err != nil || werr != nil {
				return errors.Join(err, werr)
			}
			if dryRun {
				_, err := fmt.Fprintln(t.Out, "Nothing was changed. Run the command again without --dry-run to begin.")
				return err
			}
			return runTakeover(cmd, &t)
		},
	}
	flags := cmd.Flags()
	flags.BoolVar(&dryRun, "dry-run", false, "only check and print the plan")
	flags.BoolVar(&t.Back, "back", false, "move the managers from skep to the engines that were managers before")
	flags.BoolVar(&moveTasks, "tasks", false, "move the tasks from engines to skep, after the managers")
	flags.IntVar(&order.AtOnce, "at-once", 1, "`NUMBER` of services whose tasks --tasks replaces at a time, each at the pace of its own update configuration")
	flags.StringSliceVar(&order.First, "first", nil, "`SERVICE` that --tasks moves before the others; can be repeated")
	flags.IntVar(&t.Managers, "managers", 0, "`NUMBER` of managers that skep shall provide (default: as many as there are engines among the managers)")
	flags.StringVarP(&t.Skep, "host", "H", "", "`ADDRESS` of this machine's skep daemon (default: $SKEP_HOST, then "+command.DefaultDaemonHost+")")
	flags.StringVar(&t.Engine, "engine", "unix:///var/run/docker.sock", "`ADDRESS` of this machine's engine")
	flags.StringVar(&t.Port, "port", "2377", "`PORT` on which managers listen")
	flags.StringVar(&t.OtherPort, "other-port", "2378", "`PORT` on which skep listens while this machine's engine has the first")
	flags.StringArrayVar(&t.Remotes, "join", nil, "`ADDRESS` of a manager, if this machine's engine is none; can be repeated")
	flags.StringVar(&tokenFile, "token-file", "", "`FILE` with the join token for managers, if this machine's engine is none (default: $SKEP_JOIN_TOKEN)")
	command.AddYesFlag(cmd)
	for _, ofManagers := range []string{"back", "managers", "port", "other-port", "join"} {
		cmd.MarkFlagsMutuallyExclusive(ofManagers, "tasks")
	}
	return cmd
}

const finalWarning = `This is final: afterwards, skep takeover --back cannot return the swarm to Docker.
Make a backup first: skep backup FILE saves the swarm, but not the data of its volumes.`

// runMove moves the tasks from engines to skep.
func runMove(cmd *cobra.Command, host string, o tasks.Options, dryRun bool) error {
	out := cmd.OutOrStdout()
	api, err := dockerhost.ConnectTo(host)
	if err != nil {
		return fmt.Errorf("--host %s: %w", host, err)
	}
	defer api.Close()
	preview, err := tasks.Check(cmd.Context(), api, o)
	if err != nil {
		return err
	}
	fmt.Fprint(out, preview.Steps)
	if dryRun {
		if preview.Final {
			fmt.Fprintln(out, finalWarning)
		}
		_, err := fmt.Fprintln(out, "Nothing was changed. Run the command again without --dry-run to begin.")
		return err
	}
	if preview.Final {
		if err := command.ConfirmLoss(cmd, finalWarning); err != nil {
			return err
		}
	}
	o.Report = func(step string) { fmt.Fprintln(out, asSentence(step)) }
	if err := tasks.Move(cmd.Context(), api, o); err != nil {
		return fmt.Errorf("%w\nThe swarm works as it is. Run skep takeover --tasks again to go on", err)
	}
	_, err = fmt.Fprintln(out, "All tasks run on skep's nodes, and the engines have left the swarm.\n"+
		"To let docker talk to skep, run this on each machine: skep socket on")
	return err
}

// asSentence returns a step with a capital letter and a full stop. skep's name stays as it is.
func asSentence(step string) string {
	if !strings.HasPrefix(step, "skep") {
		step = strings.ToUpper(step[:1]) + step[1:]
	}
	return strings.TrimSuffix(step, ".") + "."
}

// runTakeover says how to go on, or back, whenever the takeover ends early.
func runTakeover(cmd *cobra.Command, t *takeover.Takeover) error {
	err := t.Run(cmd.Context())
	switch {
	case err != nil && t.Back:
		return fmt.Errorf("%w\nThe swarm works as it is. Run skep takeover --back again to go on, or skep takeover to return to skep", err)
	case err != nil:
		return fmt.Errorf("%w\nThe swarm works as it is. Run skep takeover again to go on, or skep takeover --back to return to Docker's managers", err)
	case t.Back:
		_, err = fmt.Fprintln(t.Out, "Docker Engines manage the swarm again. "+
			"Where you have run skep socket on, run skep socket off.")
	default:
		_, err = fmt.Fprintln(t.Out, "skep manages the swarm. The engine's socket no longer answers as a manager: "+
			"run skep socket on, or use DOCKER_HOST="+t.Skep+". To return to Docker's managers: skep takeover --back")
	}
	return err
}
