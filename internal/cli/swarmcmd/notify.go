package swarmcmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/api/notify/receiver"
)

func newNotifyCommand() *cobra.Command {
	cmd := command.WithSubcommandsOnly(&cobra.Command{Use: "notify", Short: "Get a message when something breaks"})
	cmd.AddCommand(newNotifyAddCommand(), newNotifyListCommand(),
		newReceiverCommand("rm", "Remove a receiver", (*skepclient.Client).RemoveReceiver),
		newReceiverCommand("test", "Send a test message to a receiver", (*skepclient.Client).TestReceiver))
	return cmd
}

func newNotifyAddCommand() *cobra.Command {
	var added receiver.Receiver
	cmd := command.WithClient(&cobra.Command{
		Use: "add [flags] URL", Short: "Add a receiver of messages about faults", Args: cobra.ExactArgs(1),
		Long:    "Add a receiver if it accepts a test message. With -, the URL is read from standard input.\n\n" + receiver.Forms,
		Example: "  skep notify add - <url.txt",
	}, func(cmd *cobra.Command, manager *skepclient.Client, args []string) error {
		if added.URL = args[0]; added.URL == "-" {
			if _, err := fmt.Fscanln(cmd.InOrStdin(), &added.URL); err != nil {
				return command.Usagef("standard input must have a line with one URL")
			}
		}
		name, err := manager.AddReceiver(cmd.Context(), added)
		if err == nil {
			fmt.Fprintf(cmd.OutOrStdout(), "Added %s, which has accepted a test message.\n", name)
		}
		return err
	})
	cmd.Flags().BoolVar(&added.IsHeartbeat, "heartbeat", false, "request the URL every 15 seconds while the swarm can send messages")
	return cmd
}

func newNotifyListCommand() *cobra.Command {
	var asJSON bool
	cmd := command.WithClient(&cobra.Command{
		Use: "ls [flags]", Aliases: []string{"list"}, Short: "List the receivers", Args: cobra.NoArgs,
		Long: "List the receivers, without their URLs.", Example: "  skep notify ls",
	}, func(cmd *cobra.Command, manager *skepclient.Client, _ []string) error {
		all, err := manager.Receivers(cmd.Context())
		if err != nil {
			return err
		}
		if asJSON {
			return command.PrintJSON(cmd, command.NonNil(all))
		}
		fmt.Fprintln(cmd.OutOrStdout(), "NAME          WAITING   STATE")
		for _, q := range all {
			fmt.Fprintf(cmd.OutOrStdout(), "%-13s %-9d %s\n", q.Name, len(q.Waiting), cmp.Or(q.Error, "ok"))
		}
		return nil
	})
	cmd.Flags().BoolVar(&asJSON, "json", false, "print a JSON array")
	return cmd
}

func newReceiverCommand(verb, short string, do func(*skepclient.Client, context.Context, string) error) *cobra.Command {
	return command.WithClient(&cobra.Command{
		Use: verb + " [flags] NAME", Short: short, Long: short + ".", Example: "  skep notify " + verb + " mail", Args: cobra.ExactArgs(1),
	}, func(cmd *cobra.Command, manager *skepclient.Client, args []string) error {
		if args[0] == "" || strings.ContainsAny(args[0], "/:.") { // a URL in the path would get into the audit log
			return command.Usagef("give a name that skep notify ls shows")
		}
		return do(manager, cmd.Context(), args[0])
	})
}
