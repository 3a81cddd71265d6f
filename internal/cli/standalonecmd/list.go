package standalonecmd

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/standalone/discovery"
	"github.com/skep/skep/internal/standalone/discovery/backends"
)

func newListCommand() *cobra.Command {
	var (
		timeout string
		opts    []string
		asJSON  bool
	)
	cmd := &cobra.Command{
		Use:     "list [OPTIONS] [DISCOVERY]",
		Aliases: []string{"l"},
		Short:   "List the engines registered with a discovery service",

		DisableFlagsInUseLine: true,
		Long: `List the engine addresses of a discovery service, one per line.

DISCOVERY is a list of addresses (10.0.0.1:2375,10.0.0.[2:9]:2375), a file
(file:///etc/skep/engines), a token (token://hub.example.com:2378/TOKEN) or
another discovery service. The default is the environment variable
SKEP_DISCOVERY, then SWARM_DISCOVERY. The command does not contact the engines.`,
		Example: `  skep list '10.0.0.[1:20]:2375'
  skep list file:///etc/skep/engines`,
		RunE: func(cmd *cobra.Command, args []string) error {
			url, err := discoveryArg("list", args, os.Getenv)
			if err != nil {
				return err
			}
			limit, err := time.ParseDuration(timeout)
			if err != nil {
				return command.Usagef("invalid --timeout: %w", err)
			}
			if limit <= 0 {
				return command.Usagef("--timeout should be a positive number")
			}
			kvs, err := parseOpts("--discovery-opt", opts)
			if err != nil {
				return err
			}
			backend, err := backends.New(url, discovery.Options{Heartbeat: limit, Opts: kvs})
			if err != nil {
				return err
			}
			defer closeBackend(backend)
			entries, err := firstEntries(cmd.Context(), backend, limit)
			if err != nil {
				return err
			}
			if asJSON {
				return command.PrintJSON(cmd, command.NonNil(entries))
			}
			for _, entry := range entries {
				if _, err := fmt.Fprintln(cmd.OutOrStdout(), entry); err != nil {
					return err
				}
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&timeout, "timeout", "10s", "`DURATION` to wait for the list")
	cmd.Flags().StringArrayVar(&opts, "discovery-opt", nil, "`KEY=VALUE` option for the discovery service; can be repeated")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print a JSON array")
	return cmd
}

// firstEntries returns the first update of backend and waits until its watch has ended.
func firstEntries(ctx context.Context, backend discovery.Backend, timeout time.Duration) (discovery.Entries, error) {
	watch, cancel := context.WithTimeout(ctx, timeout)
	updates := backend.Watch(watch)
	defer func() {
		cancel()
		for range updates {
			// Until it is closed.
		}
	}()
	select {
	case u, open := <-updates:
		if open {
			return u.Entries, u.Err
		}
	case <-watch.Done():
	}
	if ctx.Err() != nil {
		return nil, ctx.Err() // the user's interrupt, not ours
	}
	return nil, sentenceError("Timed out")
}
