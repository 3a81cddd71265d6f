package swarmcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/docker/socketswitch"
	"github.com/skep/skep/internal/lib/dockersocket"
)

func newSocketCommand() *cobra.Command {
	cmd := command.WithSubcommandsOnly(&cobra.Command{
		Use: "socket", Short: "Make docker on this machine talk to skep, and undo that",
	})
	cmd.AddCommand(&cobra.Command{
		Use:   "on",
		Short: "Start skep daemon, and make it this machine's Docker socket",
		Long: `Start skep daemon, and make it this machine's Docker socket.

From then on, /var/run/docker.sock leads to skep, also after reboots and upgrades. The
plain engine is at /run/docker-engine.sock. Neither the engine nor a container restarts.
skep daemon gets --run-here, and restarts for that if it runs already.

It needs root, systemd, and the packages of skep and Docker Engine.`,
		Example: `  skep socket on
  docker swarm init`,
		Args: cobra.NoArgs,
		RunE: switchSocket((*socketswitch.Switch).On),
	}, &cobra.Command{
		Use:   "off",
		Short: "Give this machine's Docker socket back to the engine",
		Long: `Give this machine's Docker socket back to the engine.

Neither the engine nor a container restarts. skep daemon restarts without --run-here, and
stays in its swarm; it answers at /run/skep.sock. This also works if it does not start.`,
		Args: cobra.NoArgs,
		RunE: switchSocket((*socketswitch.Switch).Off),
	}, &cobra.Command{
		Use:   "status",
		Short: "Show where this machine's Docker socket leads",
		Long: `Show where this machine's Docker socket leads.

The exit status is 0 if it leads to skep, and 1 otherwise.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			text, on := newSwitch(cmd).Status()
			if _, err := fmt.Fprintln(cmd.OutOrStdout(), text); err != nil || on {
				return err
			}
			return command.ExitError{Code: 1}
		},
	})
	return cmd
}

func switchSocket(change func(*socketswitch.Switch, context.Context) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, _ []string) error {
		switch {
		case runtime.GOOS != "linux":
			return errors.New("skep socket needs Linux: run it on the machines of the swarm")
		case os.Geteuid() != 0:
			return fmt.Errorf("this command needs root: run sudo %s", cmd.CommandPath())
		}
		return change(newSwitch(cmd), cmd.Context())
	}
}

func newSwitch(cmd *cobra.Command) *socketswitch.Switch {
	return &socketswitch.Switch{
		RunDir: dockersocket.Dir, UnitDir: "/etc/systemd/system", Systemctl: socketswitch.Systemctl,
		Confirm: func(warning string) error { return command.Confirm(cmd, warning) }, Out: cmd.OutOrStdout(),
	}
}
