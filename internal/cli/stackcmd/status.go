package stackcmd

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/cli/screen"
	"github.com/skep/skep/internal/cli/statustext"
	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/model/doctorreport"
	"github.com/skep/skep/internal/swarm/model/swarmstatus"
)

// statusTimeout limits the wait for a manager that hangs. It includes the login over SSH.
const statusTimeout = 20 * time.Second

func newStatusCommand() *cobra.Command {
	var f stackFlags
	cmd := &cobra.Command{
		Use:     "status [flags] [STACK]",
		Aliases: []string{"ls"},
		Short:   "Show whether the stacks run, and whether they are protected",
		Long: `Show whether the stacks run, and whether they are protected.

Each stack has its last deploy, its tasks, the home of its data, what becomes of it if that machine dies, and its last snapshot.
Words in capitals mark what is missing or broken. With STACK, the command adds its services, the loss of each machine, and
its history. It needs a manager, but no leader.

The exit status is 1 if the swarm has a fault, as for skep doctor. A protection that you have not asked for is no fault.

` + command.APIHelp,
		Example: `  skep status
  skep status shop
  skep status --json`,
		RunE: func(cmd *cobra.Command, _ []string) error { return runStatus(cmd, &f) },
	}
	f.addWithArgument(cmd)
	cmd.Flags().Bool("json", false, "print the status as one JSON object")
	return cmd
}

// runStatus does not use stackFlags.connect, because the list of services needs a leader.
func runStatus(cmd *cobra.Command, f *stackFlags) error {
	ctx, cancel := context.WithTimeout(cmd.Context(), statusTimeout)
	defer cancel()
	name, err := f.project.Stack(cmd)
	if err != nil {
		return err
	}
	api, err := command.Connect(cmd, os.Getenv)
	if err != nil {
		return err
	}
	defer api.Close()
	status, err := api.Status(ctx)
	if err != nil && !skepclient.IsFinal(err) && strings.HasPrefix(api.Endpoint.Host, "ssh://") {
		return fmt.Errorf("%s gives no status: %w\nIf that machine is down, ask another manager: skep status -H ssh://USER@HOST", api, err)
	}
	if err != nil {
		return err
	}
	var only *swarmstatus.Stack
	if name != "" {
		if only, err = keepStack(status, name); err != nil {
			return err
		}
	}
	if asJSON, _ := cmd.Flags().GetBool("json"); asJSON {
		err = command.PrintJSON(cmd, status)
	} else {
		out := screen.New(cmd.OutOrStdout())
		out.Width = min(cmp.Or(out.Width, screen.Columns), screen.Columns)
		err = statustext.Print(out, status, only)
	}
	if err == nil && len(status.Faults)+status.HiddenFaults > 0 {
		return command.ExitError{Code: 1}
	}
	return err
}

// keepStack removes all other stacks and their outages from a status, and returns the one with a name.
func keepStack(status *swarmstatus.Status, name string) (*swarmstatus.Stack, error) {
	stack := status.Stack(name)
	if stack == nil {
		var names []string
		for _, other := range status.Stacks {
			names = append(names, other.Name)
		}
		return nil, fmt.Errorf("there is no stack %s%s", name, choices(names))
	}
	status.Stacks = []swarmstatus.Stack{*stack}
	status.Outages = slices.DeleteFunc(status.Outages, func(o doctorreport.Outage) bool { return o.Name != name })
	return stack, nil
}
