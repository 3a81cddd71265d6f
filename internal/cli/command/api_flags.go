package command

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/skep/skep/internal/docker/dockerhost"
	"github.com/skep/skep/internal/skepclient"
)

// APIHelp describes the flags of AddAPIFlags in the help of a command.
const APIHelp = `The command connects to the Docker API of --host, --context, $DOCKER_HOST,
$DOCKER_CONTEXT or docker context use. If none is set, or the current context is that of
a local engine such as Docker Desktop, it uses skep daemon on this machine, or else the
only swarm among the docker contexts.`

// AddAPIFlags adds the flags that name the Docker API of a command.
func AddAPIFlags(cmd *cobra.Command) {
	cmd.Flags().StringP("host", "H", "",
		"`ADDRESS` of a Docker API: unix://, tcp:// or ssh:// (default: $DOCKER_HOST, then the docker context)")
	cmd.Flags().String("context", "",
		"`NAME` of a docker context (default: $DOCKER_CONTEXT, then that of docker context use, then the only swarm)")
}

// Connect returns a client of the API that the flags of AddAPIFlags and the environment name. The caller closes it.
func Connect(cmd *cobra.Command, getenv func(string) string) (*skepclient.Client, error) {
	endpoint, err := dockerhost.Find(dockerhost.Options{
		Host: cmd.Flag("host").Value.String(), Context: cmd.Flag("context").Value.String(),
		Getenv: getenv, Socket: DaemonSocket,
	})
	if err != nil {
		return nil, err
	}
	useEndpoint(cmd, endpoint)
	return skepclient.Connect(endpoint)
}

// WithClient makes cmd a client of the API. It adds the flags and their help, and lets the command call run.
func WithClient(cmd *cobra.Command, run func(*cobra.Command, *skepclient.Client, []string) error) *cobra.Command {
	AddAPIFlags(cmd)
	cmd.Long += "\n\n" + APIHelp
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		api, err := Connect(cmd, getenvImplyingTLS)
		if err != nil {
			return err
		}
		defer api.Close()
		return run(cmd, api, args)
	}
	return cmd
}

// getenvImplyingTLS is like os.Getenv, but $DOCKER_CERT_PATH alone turns TLS on. docker does not do that, but the
// commands of WithClient always have.
func getenvImplyingTLS(name string) string {
	if name == "DOCKER_TLS" {
		return FirstEnv(os.Getenv, name, "DOCKER_CERT_PATH")
	}
	return os.Getenv(name)
}
