// Package cli implements the command line of skep, with a package for each group of the help. A command
// parses and validates flags and calls the package that does the work; it contains no other logic.
package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/cli/flagsyntax"
	"github.com/skep/skep/internal/cli/labcmd"
	"github.com/skep/skep/internal/cli/repaircmd"
	"github.com/skep/skep/internal/cli/stackcmd"
	"github.com/skep/skep/internal/cli/standalonecmd"
	"github.com/skep/skep/internal/cli/swarmcmd"
	"github.com/skep/skep/internal/lib/version"
)

// Streams are the standard streams of a command.
type Streams struct {
	In  io.Reader
	Out io.Writer
	Err io.Writer
}

// Main runs skep with args (without the program's name) and returns its exit
// status. SIGINT and SIGTERM cancel the command's context; a second one ends
// the program at once.
func Main(args []string, streams Streams) int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop)
	return Run(ctx, args, streams)
}

// Run is Main without signal handling: canceling ctx has the effect of the first signal.
func Run(ctx context.Context, args []string, streams Streams) int {
	if slices.Equal(args, []string{pluginMetadata}) {
		return report(streams.Err, writePluginMetadata(streams.Out))
	}
	args, err := fromDocker(args)
	if err != nil {
		return report(streams.Err, err)
	}
	root := newRootCommand(os.Getenv)
	args = flagsyntax.Normalise(root, args)
	root.SetArgs(args)
	root.SetIn(streams.In)
	root.SetOut(streams.Out)
	root.SetErr(streams.Err)

	// Cobra's errors have no common type. But it checks flags and arguments before it calls this hook, so each error
	// up to the end of the hook is a usage error. A command marks those that it finds later with command.Usagef.
	isAccepted := false
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error {
		if _, err := command.LogLevel(cmd); err != nil {
			return err
		}
		if err := cmd.ValidateRequiredFlags(); err != nil {
			return err
		}
		if err := cmd.ValidateFlagGroups(); err != nil {
			return err
		}
		if err := checkExperimental(cmd); err != nil {
			return err
		}
		isAccepted = true
		return nil
	}
	cmd, err := execute(ctx, root, args)
	status := report(streams.Err, explained(cmd, err))
	if err != nil && !isAccepted || errors.As(err, &command.UsageError{}) {
		usage := cmd.UseLine()
		if cmd.HasSubCommands() {
			usage += " COMMAND"
		}
		fmt.Fprintf(streams.Err, "Usage: %s\n", usage)
	}
	return status
}

// execute runs the command that args name, unless flagsyntax.Check refuses them.
func execute(ctx context.Context, root *cobra.Command, args []string) (*cobra.Command, error) {
	if cmd, err := flagsyntax.Check(root, args); err != nil {
		return cmd, cmd.FlagErrorFunc()(cmd, err)
	}
	return root.ExecuteContextC(ctx)
}

// checkExperimental refuses --experimental where it has no effect. The commands of standalone Swarm have always accepted it.
func checkExperimental(cmd *cobra.Command) error {
	if !cmd.Flags().Changed(command.ExperimentalFlag) || !cmd.HasParent() {
		return nil
	}
	if cmd.GroupID == "standalone" || cmd.Name() == "daemon" {
		return nil
	}
	return cmd.FlagErrorFunc()(cmd, errors.New("--experimental is only for skep manage and skep daemon"))
}

// explained adapts the text of a command's error to the API that the command has used. err may be nil.
func explained(cmd *cobra.Command, err error) error {
	if err == nil || errors.As(err, &command.ExitError{}) {
		return err
	}
	return errors.New(command.Explain(cmd, err))
}

// report prints the error of a command, if there is one to print, and returns the exit status.
func report(out io.Writer, err error) int {
	if exit, isPrinted := errors.AsType[command.ExitError](err); isPrinted || err == nil {
		return exit.Code
	}
	fmt.Fprintln(out, "skep: "+err.Error())
	return 1
}

// Command returns the root command with all subcommands, for tools that generate documentation.
func Command() *cobra.Command { return newRootCommand(func(string) string { return "" }) }

func newRootCommand(getenv func(string) string) *cobra.Command {
	root := command.WithSubcommandsOnly(&cobra.Command{
		Use:   "skep",
		Short: "Run your Compose file on 1 to 30 machines",
		Long: `Run your Compose file on 1 to 30 machines. skep makes Docker Engines a swarm.

First steps, on your laptop:

  skep install USER@HOST...   makes a swarm of your machines, over SSH
  skep deploy                 beside your compose.yaml: plans, and carries out
  skep status                 whether all runs, and is protected

To make a swarm by hand instead, install the package on each machine, and as root:

  skep socket on                    on each: docker then talks to skep
  docker swarm init                 on the first
  docker swarm join-token manager   prints a line to paste on two others

Keep your tools: docker exec, logs and ps reach the containers of all machines.
On your laptop, docker needs --context skep for that.

Flags can be written with one dash or two: -strategy binpack is the same as
--strategy binpack.`,
		SilenceUsage:  true,
		SilenceErrors: true,
		Version:       version.Version + " (" + version.Commit() + ")",
	})
	command.AddLogFlags(root, getenv)
	root.PersistentFlags().Bool(command.ExperimentalFlag, false, "report experimental mode in docker info and docker version (manage and daemon only)")
	addGroup(root, "stack", "Work with the stack of a Compose file", stackcmd.Commands())
	addGroup(root, "swarm", "Run a swarm", swarmcmd.Commands())
	addGroup(root, "repair", "Examine, back up and repair a swarm", repaircmd.Commands())
	addGroup(root, "standalone", "Put one Docker API in front of engines, without a swarm", standalonecmd.Commands())
	root.AddCommand(labcmd.Command(), newVersionCommand())
	root.SetHelpFunc(printHelp)
	root.SetHelpCommand(newHelpCommand(root))
	root.CompletionOptions.SetDefaultShellCompDirective(cobra.ShellCompDirectiveNoFileComp)
	command.AddCompletions(root)
	return root
}

// addGroup adds commands that the help lists under a title.
func addGroup(root *cobra.Command, id, title string, commands []*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: id, Title: title + ":"})
	for _, cmd := range commands {
		cmd.GroupID = id
		root.AddCommand(cmd)
	}
}

func newHelpCommand(root *cobra.Command) *cobra.Command {
	return &cobra.Command{
		Use:     "help [COMMAND]",
		Aliases: []string{"h"},
		Short:   "Show help for skep or one of its commands",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return root.Help()
			}
			about, rest, err := root.Find(args)
			if err != nil || about == root || len(rest) > 0 && about.HasSubCommands() {
				return noHelpTopic(cmd, args[0])
			}
			about.InitDefaultHelpFlag()
			return about.Help()
		},
	}
}

// noHelpTopic answers skep help for an unknown topic. It does not return an error, because scripts may
// rely on the exit status of standalone Swarm.
func noHelpTopic(cmd *cobra.Command, topic string) error {
	_, err := fmt.Fprintf(cmd.OutOrStdout(), "No help topic for '%s'\n", topic)
	return err
}
