package stackcmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/deploy"
)

func newStopCommand() *cobra.Command {
	return newControlCommand(deploy.Stop, "Stopped %s. The data and its protection stay; skep start ends the stop.", &cobra.Command{
		Use:   "stop [flags] [SERVICE...]",
		Short: "Stop a stack or some of its services",
		Long: `Stop a stack or some of its services, each before those that it waits for.

Global services and scheduled jobs stop too. The services keep their settings, their number of replicas and their logs.
Standbys and snapshots go on, and a stop is no fault. It lasts until skep start, or a deploy or rollback of the service.`,
		Example: `  skep stop
  skep stop web worker`,
	})
}

func newStartCommand() *cobra.Command {
	return newControlCommand(deploy.Start, "Started %s.", &cobra.Command{
		Use:   "start [flags] [SERVICE...]",
		Short: "Start what skep stop has stopped",
		Long: `Start what skep stop has stopped, and wait until it is ready.

The services that a named one waits for start too. A job that had completed does not run again, and scheduled runs that were
due during the stop are left out.`,
		Example: `  skep start
  skep start --stack shop web`,
	})
}

func newRestartCommand() *cobra.Command {
	return newControlCommand(deploy.Restart, "Restarted %s.", &cobra.Command{
		Use:   "restart [flags] [SERVICE...]",
		Short: "Replace the tasks of services by a rolling update",
		Long: `Replace the tasks of services by a rolling update, and wait until they are ready.

The services keep their images and their settings; skep deploy applies changes of the files. A job runs again only if you name it.`,
		Example: `  skep restart web`,
	})
}

// controlFlags are the flags of the commands that act on deployed services, and wait for them.
type controlFlags struct {
	stackFlags
	timeout time.Duration
}

func (f *controlFlags) addTo(cmd *cobra.Command) {
	cmd.Long += "\n\n" + stackHelp
	cmd.ValidArgsFunction = f.complete((*stackClient).serviceNames)
	cmd.Flags().DurationVar(&f.timeout, "timeout", 10*time.Minute, "how long to wait for the services")
	f.add(cmd)
}

func (f *controlFlags) connect(cmd *cobra.Command) (*stackClient, deploy.Config, error) {
	if f.timeout <= 0 {
		return nil, deploy.Config{}, command.Usagef("--timeout must be more than 0")
	}
	c, err := f.stackFlags.connect(cmd)
	if err != nil {
		return nil, deploy.Config{}, err
	}
	return c, deploy.Config{API: c.Client, Timeout: f.timeout, Progress: cmd.OutOrStdout()}, nil
}

// newControlCommand completes a command that calls do. result is the format of its last line.
func newControlCommand(do func(context.Context, deploy.Config, deploy.Selection) error, result string, cmd *cobra.Command) *cobra.Command {
	var f controlFlags
	f.addTo(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c, config, err := f.connect(cmd)
		if err != nil {
			return err
		}
		defer c.Close()
		in, err := c.selection(args)
		if err != nil {
			return err
		}
		if err := do(cmd.Context(), config, in); err != nil {
			return err
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), result+"\n", describe(in))
		return err
	}
	return cmd
}

func describe(in deploy.Selection) string {
	switch {
	case len(in.Services) > 0:
		return strings.Join(in.Services, ", ")
	case len(in.Except) > 0:
		return fmt.Sprintf("the stack %s, except for %s of other profiles", in.Stack, strings.Join(in.Except, ", "))
	}
	return "the stack " + in.Stack
}
