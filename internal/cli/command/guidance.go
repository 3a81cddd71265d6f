package command

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// This file tells users who type a command of docker, or mix up the two products, what they meant.

// SocketHint follows the advice to run a command of docker.
const SocketHint = "docker talks to skep after skep socket on, or with -H " + DefaultDaemonHost

// unknownCommand returns the error for args that name no command of root.
func unknownCommand(root *cobra.Command, args []string) error {
	switch args[0] {
	case "up", "compose":
		return fmt.Errorf("there is no command %q: skep deploy runs the services of a compose.yaml in the swarm",
			args[0])
	case "status", "health":
		return fmt.Errorf("there is no command %q: skep doctor examines the swarm, and docker node ls lists its nodes",
			args[0])
	case "init", "leave", "join-token", "unlock":
		return dockerCommand(append([]string{"swarm"}, args...))
	case "swarm", "node", "service", "stack", "secret", "config", "network", "container", "context",
		"system", "ps", "exec", "inspect", "info", "images", "pull", "push", "build", "start", "stop",
		"restart", "rm", "events", "stats", "login":
		return dockerCommand(args)
	}
	return mistypedCommand(root, args[0])
}

// mistypedCommand returns an error that suggests the subcommands of parent that resemble name.
func mistypedCommand(parent *cobra.Command, name string) error {
	path := parent.CommandPath()
	parent.SuggestionsMinimumDistance = 2 // cobra sets this default only for its own errors
	advice := "see " + path + " --help"
	if similar := parent.SuggestionsFor(name); len(similar) > 0 {
		advice = "did you mean " + path + " " + strings.Join(similar, " or ") + "?"
	}
	return fmt.Errorf("unknown command %q for %q: %s", name, path, advice)
}

// WithSubcommandsOnly makes cmd print its help without arguments, and explain an unknown subcommand.
// ofDocker lists the subcommands that only docker's command of the same name has.
func WithSubcommandsOnly(cmd *cobra.Command, ofDocker ...string) *cobra.Command {
	// Arguments after an unknown subcommand are not flags of cmd.
	cmd.Flags().SetInterspersed(false)
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) == 0:
			return nil
		case !cmd.HasParent():
			return unknownCommand(cmd, args)
		case slices.Contains(ofDocker, args[0]):
			return dockerCommand(append([]string{cmd.Name()}, args...))
		}
		return mistypedCommand(cmd, args[0])
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
	return cmd
}

// dockerCommand repeats only the words before the first flag, since later ones may be secrets.
func dockerCommand(args []string) error {
	line := strings.Join(args, " ")
	if i := slices.IndexFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "-") }); i >= 0 {
		line = strings.Join(args[:i], " ") + " ..."
	}
	return fmt.Errorf("that is a command of docker: run docker %s\n%s", line, SocketHint)
}
