package swarmcmd

import (
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"strconv"
	"strings"

	"github.com/sirupsen/logrus"
	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/ui"
	"github.com/skep/skep/internal/ui/browser"
)

func newUICommand() *cobra.Command {
	config := ui.Config{}
	var listen, passwordFile string
	var port uint16
	var noBrowser bool
	cmd := &cobra.Command{
		Use:   "ui [flags]",
		Short: "Show a cluster in the browser, and change it",
		Long: `Show a cluster in the browser, and change it.

The command connects to the same Docker API as docker: that of --host, $DOCKER_HOST,
--context, $DOCKER_CONTEXT or docker context use. If none is set, it uses skep daemon on
this machine, then Docker Engine. It runs on any machine that can reach the API, and ends
with Ctrl+C.

Only this machine can open the page, with the link that the command prints.`,
		Example: `  skep ui
  skep ui --host ssh://root@manager1 --read-only
  skep ui --listen 10.0.0.5:8443 --tlscert cert.pem --tlskey key.pem \
    --password-file password`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var err error
			if config.Address, err = listenAddress(listen, port); err != nil {
				return err
			}
			if config.Password, err = command.Secret("--password", "", passwordFile, os.Getenv("SKEP_UI_PASSWORD")); err != nil {
				return err
			}
			if config.Logger, err = command.NewLogger(cmd); err != nil {
				return err
			}
			return runUI(cmd, config, !noBrowser)
		},
	}
	flags := cmd.Flags()
	command.AddAPIFlags(cmd)
	flags.BoolVar(&config.ReadOnly, "read-only", false, "forbid changes and terminals")
	flags.BoolVar(&noBrowser, "no-browser", false, "only print the link")
	flags.Uint16Var(&port, "port", 0, "`PORT` of the page (default: a free one)")
	flags.StringVar(&listen, "listen", "127.0.0.1", "`ADDRESS` of the page, with or without a port; one that other machines can reach needs TLS and a password")
	flags.StringVar(&config.CertFile, "tlscert", "", "`FILE` with the page's certificate, in PEM format")
	flags.StringVar(&config.KeyFile, "tlskey", "", "`FILE` with the key of --tlscert")
	flags.StringVar(&passwordFile, "password-file", "", "`FILE` with the password of the page (default: $SKEP_UI_PASSWORD)")
	return cmd
}

// listenAddress returns the address with its port, which either flag may have.
func listenAddress(listen string, port uint16) (string, error) {
	if _, _, err := net.SplitHostPort(listen); err == nil {
		if port != 0 {
			return "", command.Usagef("--listen has a port: leave out --port")
		}
		return listen, nil
	}
	return net.JoinHostPort(strings.Trim(listen, "[]"), strconv.Itoa(int(port))), nil
}

func runUI(cmd *cobra.Command, config ui.Config, open bool) error {
	api, err := command.Connect(cmd, os.Getenv)
	if err != nil {
		return err
	}
	defer api.Close()
	config.API = api
	logrus.SetOutput(io.Discard) // the warnings of compose-go quote pasted files and variables
	out := cmd.OutOrStdout()
	config.NewLink = func(link string) { fmt.Fprintf(out, "For another browser: %s\n", link) }
	server, err := ui.Listen(config)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "The cluster at %s: %s\n", api, server.Link())
	switch {
	case !open:
	case browser.Available(os.Getenv):
		if err := browser.Open(server.Link()); err != nil {
			fmt.Fprintf(out, "No browser was started (%v): open the link yourself.\n", err)
		}
	case config.CertFile == "":
		printForwarding(cmd, server.Link())
	}
	return server.Run(cmd.Context())
}

// printForwarding says how to open the page from the machine that a user has come from with ssh.
func printForwarding(cmd *cobra.Command, link string) {
	connection := strings.Fields(os.Getenv("SSH_CONNECTION")) // the addresses and ports of the client and of this machine
	if len(connection) != 4 {
		return
	}
	page, err := url.Parse(link)
	if err != nil {
		return
	}
	port := page.Port()
	fmt.Fprintf(cmd.OutOrStdout(), "Run this on your own machine before you open the link there: ssh -N -L %s:127.0.0.1:%s %s\n", port, port, connection[2])
}
