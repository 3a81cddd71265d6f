package standalonecmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/standalone/discovery"
	"github.com/skep/skep/internal/standalone/discovery/token"
)

func newCreateCommand() *cobra.Command {
	var (
		hub  string
		opts []string
	)
	cmd := &cobra.Command{
		Use:     "create [OPTIONS]",
		Aliases: []string{"c"},
		Short:   "Create a token for token:// discovery",

		DisableFlagsInUseLine: true,
		Long: `Create a token on a hub, and print it.

You run the hub yourself, with skep hub. Set its address with --hub or the
environment variable SKEP_HUB. The token is a secret: anyone who has it can read
and change the list of engines.`,
		Example: `  skep create --hub https://hub.example.com:2378
  skep join --advertise 10.0.0.1:2375 token://hub.example.com:2378/TOKEN`,
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return command.Usagef("the `create` command takes no arguments. See 'skep create --help'.")
			}
			kvs, err := parseOpts("--discovery-opt", opts)
			if err != nil {
				return err
			}
			if hub != "" {
				kvs[token.HubOption] = hub
			}
			made, err := token.Create(cmd.Context(), discovery.Options{Opts: kvs})
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), made)
			return err
		},
	}
	cmd.Flags().StringVar(&hub, "hub", "", "`URL` of the hub, https://host:port (default: $SKEP_HUB)")
	cmd.Flags().StringArrayVar(&opts, "discovery-opt", nil, "`KEY=VALUE` option for the connection to the hub, such as token.cacertfile=ca.pem; can be repeated")
	return cmd
}
