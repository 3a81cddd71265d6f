package swarmcmd

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/ops/notify/receiver"
)

// checkArrival follows each test, because some servers accept a message and then drop it.
const checkArrival = "Check that it has arrived."

// slowTest is how long a test runs before the command explains the wait.
const slowTest = 10 * time.Second

func newNotifyCommand() *cobra.Command {
	cmd := command.WithSubcommandsOnly(&cobra.Command{Use: "notify", Short: "Get a message when something breaks"})
	cmd.AddCommand(newNotifyAddCommand(), newNotifyListCommand(),
		newReceiverCommand("rm", "Remove a receiver", removeReceiver),
		newReceiverCommand("test", "Send a test message to a receiver", testReceiver))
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
		stop := explainWait(cmd.Context(), cmd.ErrOrStderr())
		name, err := manager.AddReceiver(cmd.Context(), added)
		stop()
		if err != nil {
			return err
		}
		fmt.Fprintf(cmd.OutOrStdout(), "Added %s, which has accepted a test message. %s\n", name, checkArrival)
		return nil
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
			fmt.Fprintf(cmd.OutOrStdout(), "%-13s %-9d %s\n", q.Name, len(q.Waiting)+len(q.Deferred), receiverState(q))
		}
		return nil
	})
	cmd.Flags().BoolVar(&asJSON, "json", false, "print a JSON array")
	return cmd
}

func receiverState(q receiver.Queue) string {
	switch {
	case q.Error != "":
		return q.Error
	case len(q.Refused) > 0:
		return q.Refused.Error()
	}
	return "ok"
}

func newReceiverCommand(verb, short string, do func(*cobra.Command, *skepclient.Client, string) error) *cobra.Command {
	return command.WithClient(&cobra.Command{
		Use: verb + " [flags] NAME", Short: short, Long: short + ".", Example: "  skep notify " + verb + " mail", Args: cobra.ExactArgs(1),
	}, func(cmd *cobra.Command, manager *skepclient.Client, args []string) error {
		if strings.ContainsAny(args[0], "/:.") { // a URL in the path would get into the audit log
			return command.Usagef("give a name that skep notify ls shows")
		}
		return do(cmd, manager, args[0])
	})
}

func removeReceiver(cmd *cobra.Command, manager *skepclient.Client, name string) error {
	return manager.RemoveReceiver(cmd.Context(), name)
}

func testReceiver(cmd *cobra.Command, manager *skepclient.Client, name string) error {
	stop := explainWait(cmd.Context(), cmd.ErrOrStderr())
	err := manager.TestReceiver(cmd.Context(), name)
	stop()
	if err != nil {
		return err
	}
	fmt.Fprintf(cmd.OutOrStdout(), "%s has accepted a test message. %s\n", name, checkArrival)
	return nil
}

// explainWait prints a notice after slowTest, unless stop is called first. It prints nothing after stop has returned.
func explainWait(ctx context.Context, w io.Writer) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var notice sync.WaitGroup
	notice.Go(func() {
		if backoff.Sleep(ctx, slowTest) == nil {
			fmt.Fprintf(w, "Waiting for the server to accept the test message, for at most %s.\n", words.Duration(receiver.MaxSendTime))
		}
	})
	return func() {
		cancel()
		notice.Wait()
	}
}
