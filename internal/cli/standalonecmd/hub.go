package standalonecmd

import (
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/standalone/hub"
)

func newHubCommand() *cobra.Command {
	var cfg hub.Config
	cmd := &cobra.Command{
		Use:   "hub [OPTIONS]",
		Short: "Run a hub, the server for token:// discovery",

		DisableFlagsInUseLine: true,
		Long: `Run a hub, the server for token:// discovery.

A token identifies a cluster; skep create creates one. Engines register their
addresses under the token (skep join), and managers read the list (skep manage,
skep list). One hub serves any number of clusters and stores them in one file.
Anyone who has a token can read and change its list, so a hub that is reachable
over a network needs TLS.`,
		Example: `  skep hub --data /var/lib/skep/hub.db --listen 0.0.0.0:2378 \
    --tlscert cert.pem --tlskey key.pem
  skep create --hub https://hub.example.com:2378`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cfg.Rate <= 0 || cfg.Limits.Clusters <= 0 || cfg.Limits.PerCluster <= 0 || cfg.Limits.Addresses <= 0 || cfg.Limits.Unused <= 0 {
				return command.Usagef("--rate, --max-clusters, --max-addresses, --max-total and --forget must be larger than zero")
			}
			logger, err := command.NewLogger(cmd)
			if err != nil {
				return err
			}
			cfg.Logger = logger
			// Without TLS there is nothing to reload, but SIGHUP must not end the process.
			hangup := make(chan os.Signal, 1) // one pending signal is enough
			signal.Notify(hangup, syscall.SIGHUP)
			defer signal.Stop(hangup)
			cfg.Reload = hangup
			h, err := hub.New(cfg)
			if err != nil {
				return err
			}
			for _, url := range h.URLs() {
				logger.Info("the hub is ready", "url", url, "data", cfg.Data)
			}
			return h.Run(cmd.Context())
		},
	}
	flags := cmd.Flags()
	flags.StringArrayVar(&cfg.Listen, "listen", []string{"127.0.0.1:2378"}, "`ADDRESS` to listen on, as host:port; can be repeated")
	flags.StringVar(&cfg.Data, "data", "/var/lib/skep/hub.db", "`FILE` that stores tokens and addresses")
	flags.StringVar(&cfg.TLSCert, "tlscert", "", "`FILE` with the hub's TLS certificate; reloaded when it changes, and on SIGHUP")
	flags.StringVar(&cfg.TLSKey, "tlskey", "", "`FILE` with the private key of --tlscert")
	flags.BoolVar(&cfg.Insecure, "insecure", false, "Allow plaintext on addresses other than loopback")
	flags.DurationVar(&cfg.Limits.Unused, "forget", 90*24*time.Hour, "`DURATION` after which unused tokens without addresses are deleted")
	flags.IntVar(&cfg.Limits.Clusters, "max-clusters", 10_000, "Maximum `NUMBER` of tokens")
	flags.IntVar(&cfg.Limits.PerCluster, "max-addresses", 10_000, "Maximum `NUMBER` of addresses per token")
	flags.IntVar(&cfg.Limits.Addresses, "max-total", 200_000, "Maximum `NUMBER` of addresses of all tokens together")
	flags.Float64Var(&cfg.Rate, "rate", hub.DefaultRate, "Maximum `NUMBER` of requests per second and client")
	return cmd
}
