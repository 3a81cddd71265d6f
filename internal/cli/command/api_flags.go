package command

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"

	"github.com/spf13/pflag"

	"github.com/skep/skep/internal/docker/dockerhost"
	"github.com/skep/skep/internal/skepclient"
)

// APIFlags name the Docker API that a command connects to.
type APIFlags struct{ host, context string }

// APIHelp describes APIFlags in the help of a command.
const APIHelp = `The command connects to the same Docker API as docker: that of --host, $DOCKER_HOST,
--context, $DOCKER_CONTEXT or docker context use. If none is set, it uses skep daemon on
this machine.`

// Add adds the flags.
func (f *APIFlags) Add(flags *pflag.FlagSet) {
	flags.StringVarP(&f.host, "host", "H", "",
		"`ADDRESS` of a Docker API: unix://, tcp:// or ssh:// (default: $DOCKER_HOST, then the docker context)")
	flags.StringVar(&f.context, "context", "",
		"`NAME` of a docker context (default: $DOCKER_CONTEXT, then that of docker context use)")
}

// Find returns the endpoint that the flags and the environment name.
func (f *APIFlags) Find(getenv func(string) string) (*dockerhost.Endpoint, error) {
	return dockerhost.Find(dockerhost.Options{
		Host: f.host, Context: f.context, Getenv: getenv, Socket: strings.TrimPrefix(DefaultDaemonHost, "unix://"),
	})
}

// ExtensionClient sends the requests that skep adds to Docker's API.
type ExtensionClient struct {
	Endpoint *dockerhost.Endpoint
	Docker   *skepclient.Client
	HTTP     *http.Client
}

// Extensions returns a client of the API. Unlike docker, it also uses TLS if only $DOCKER_CERT_PATH is set,
// as these commands always have.
func (f *APIFlags) Extensions() (*ExtensionClient, error) {
	endpoint, err := f.Find(func(name string) string {
		if name == "DOCKER_TLS" {
			return cmp.Or(os.Getenv(name), os.Getenv("DOCKER_CERT_PATH"))
		}
		return os.Getenv(name)
	})
	if err != nil {
		return nil, err
	}
	return NewExtensionClient(endpoint)
}

func NewExtensionClient(endpoint *dockerhost.Endpoint) (*ExtensionClient, error) {
	api, err := skepclient.Connect(endpoint)
	if err != nil {
		return nil, err
	}
	return &ExtensionClient{endpoint, api, dockerhost.RawClient(api.Client)}, nil
}

// Send sends a request without a body, on a connection of its own.
func (c *ExtensionClient) Send(ctx context.Context, method, path string, query url.Values) (*http.Response, error) {
	return c.sendBody(ctx, method, path, query, http.NoBody)
}

func (c *ExtensionClient) sendBody(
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
	return c.HTTP.Do(r)
}

// RefusalError is a response with an error status.
type RefusalError struct {
	Status  int
	Message string
}

func (e *RefusalError) Error() string { return e.Message }

// Request sends a request, and decodes the response into result unless that is nil. If the server refuses,
// the error is a *RefusalError.
func (c *ExtensionClient) Request(ctx context.Context, method, path string, query url.Values, result any) error {
	return c.Exchange(ctx, method, path, query, http.NoBody, result)
}

// Exchange is like request, with a body.
func (c *ExtensionClient) Exchange(
	ctx context.Context, method, path string, query url.Values, body io.Reader, result any,
) error {
	resp, err := c.Open(ctx, method, path, query, body)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if result == nil {
		return nil
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, 256<<20)).Decode(result); err != nil {
		return fmt.Errorf("decode the manager's response: %w", err)
	}
	return nil
}

// Open is like exchange, but returns the successful response.
func (c *ExtensionClient) Open(
	ctx context.Context, method, path string, query url.Values, body io.Reader,
) (*http.Response, error) {
	resp, err := c.sendBody(ctx, method, path, query, body)
	if err != nil {
		return nil, fmt.Errorf("request to the manager at %s: %w", c.Endpoint, err)
	}
	if resp.StatusCode < http.StatusMultipleChoices {
		return resp, nil
	}
	defer resp.Body.Close()
	var refusal struct{ Message string }
	err = json.NewDecoder(io.LimitReader(resp.Body, 256<<20)).Decode(&refusal)
	if err != nil || refusal.Message == "page not found" {
		refusal.Message = fmt.Sprintf("%s is not a swarm manager, or its skep is too old for this request (%s): "+
			"upgrade it, or set --host to another address", c.Endpoint, resp.Status)
	}
	return nil, &RefusalError{resp.StatusCode, refusal.Message}
}
