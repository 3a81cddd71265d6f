package cli

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"

	"github.com/moby/moby/client"
	"github.com/spf13/pflag"

	"github.com/skep/skep/internal/docker/dockerhost"
)

// apiFlags name the Docker API that a command connects to.
type apiFlags struct{ host, context string }

// APIHelp describes apiFlags in the help of a command.
const APIHelp = `The command connects to the same Docker API as docker: that of --host, $DOCKER_HOST,
--context, $DOCKER_CONTEXT or docker context use. If none is set, it uses skep daemon on
this machine.`

func (f *apiFlags) add(flags *pflag.FlagSet) {
	flags.StringVarP(&f.host, "host", "H", "",
		"`ADDRESS` of a Docker API: unix://, tcp:// or ssh:// (default: $DOCKER_HOST, then the docker context)")
	flags.StringVar(&f.context, "context", "",
		"`NAME` of a docker context (default: $DOCKER_CONTEXT, then that of docker context use)")
}

// find returns the endpoint that the flags and the environment name.
func (f *apiFlags) find(getenv func(string) string) (*dockerhost.Endpoint, error) {
	return dockerhost.Find(dockerhost.Options{
		Host: f.host, Context: f.context, Getenv: getenv, Socket: strings.TrimPrefix(defaultDaemonHost, "unix://"),
	})
}

// extensionClient sends the requests that skep adds to Docker's API.
type extensionClient struct {
	endpoint *dockerhost.Endpoint
	docker   *client.Client
	http     *http.Client
}

// extensions returns a client of the API. Unlike docker, it also uses TLS if only $DOCKER_CERT_PATH is set,
// as these commands always have.
func (f *apiFlags) extensions() (*extensionClient, error) {
	endpoint, err := f.find(func(name string) string {
		if name == "DOCKER_TLS" {
			return cmp.Or(os.Getenv(name), os.Getenv("DOCKER_CERT_PATH"))
		}
		return os.Getenv(name)
	})
	if err != nil {
		return nil, err
	}
	return newExtensionClient(endpoint)
}

func newExtensionClient(endpoint *dockerhost.Endpoint) (*extensionClient, error) {
	api, err := endpoint.Connect()
	if err != nil {
		return nil, err
	}
	return &extensionClient{endpoint, api, dockerhost.RawClient(api)}, nil
}

// send sends a request without a body, on a connection of its own.
func (c *extensionClient) send(ctx context.Context, method, path string, query url.Values) (*http.Response, error) {
	return c.sendBody(ctx, method, path, query, http.NoBody)
}

func (c *extensionClient) sendBody(
	ctx context.Context, method, path string, query url.Values, body io.Reader,
) (*http.Response, error) {
	address := url.URL{Scheme: "http", Host: "skep", Path: path, RawQuery: query.Encode()}
	r, err := http.NewRequestWithContext(ctx, method, address.String(), body)
	if err != nil {
		return nil, err
	}
	if method == http.MethodPost && body != http.NoBody {
		r.Header.Set("Content-Type", "application/json")
	}
	return c.http.Do(r)
}
