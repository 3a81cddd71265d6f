// Package dockerhost connects to the Docker API that the user has chosen, as for the docker command. Without a choice, it finds
// the user's swarm.
package dockerhost

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"time"

	"github.com/moby/moby/client"
)

// Options say which API to use.
type Options struct {
	Host, Context string // of flags; "" if they are not set
	Getenv        func(string) string
	// Socket is that of skep daemon on this machine. It is used if it exists and the user has chosen no other API.
	Socket string
}

// Endpoint is the address of a Docker API, with what is needed to connect to it.
type Endpoint struct {
	Host    string // such as unix:///run/skep.sock
	Context string // docker context that names the host; "" if there is none
	// ConfigDir has docker's config.json.
	ConfigDir string
	// Headers are the HttpHeaders of that file, which belong in each request.
	Headers map[string]string

	// HasRivals is set if the user has not chosen Context, and has other contexts that may lead to swarms.
	HasRivals bool

	isDockers  bool        // the docker command uses this endpoint without flags
	tls        *tls.Config // nil without TLS
	apiVersion string
}

// defaultContext is the name that stands for no context: $DOCKER_HOST, or the local engine.
const defaultContext = "default"

// Idle connections to the API are kept for a while, because those through ssh take long to set up.
const (
	maxIdle     = 6
	idleTimeout = 30 * time.Second
)

// Find returns the endpoint that the options name. It reads files, but does not connect.
func Find(o Options) (*Endpoint, error) {
	if o.Host != "" && o.Context != "" {
		return nil, errors.New("--host and --context exclude each other: set one of them")
	}
	dir, err := configDir(o.Getenv)
	if err != nil {
		return nil, err
	}
	config, configErr := readConfig(dir)
	name := o.Context
	hasHost := o.Host != "" || o.Getenv("DOCKER_HOST") != ""
	if !hasHost {
		name = cmp.Or(name, o.Getenv("DOCKER_CONTEXT"))
	}
	hasRivals := false
	if name == "" && !hasHost {
		// Only here does it matter if the file cannot be read.
		if configErr != nil {
			return nil, configErr
		}
		name, hasRivals, err = choose(dir, config.CurrentContext, o.Socket)
		if err != nil {
			return nil, err
		}
	}
	var e *Endpoint
	if name == "" || name == defaultContext {
		e, err = fromEnvironment(o, dir, name)
	} else {
		e, err = fromContext(dir, name)
	}
	if err != nil {
		return nil, err
	}
	e.Headers, e.apiVersion = config.HTTPHeaders, o.Getenv("DOCKER_API_VERSION")
	e.ConfigDir = dir
	e.HasRivals = hasRivals
	if host := o.Getenv("DOCKER_HOST"); host != "" {
		e.isDockers = e.Context == "" && e.Host == host
	} else {
		e.isDockers = e.Context != "" && e.Context == cmp.Or(o.Getenv("DOCKER_CONTEXT"), config.CurrentContext)
	}
	return e, nil
}

// MissingFlags returns the flags that the user's docker commands need to reach an endpoint with a context or with SSH. It
// returns nil if they reach it without flags, and for other endpoints, which are mostly this machine's.
func (e *Endpoint) MissingFlags() []string {
	if e.isDockers || e.Context == "" && !strings.HasPrefix(e.Host, "ssh://") {
		return nil
	}
	return e.Flags()
}

// Flags returns the flags with which the docker command connects to the endpoint.
func (e *Endpoint) Flags() []string {
	if e.Context != "" && e.Context != defaultContext {
		return []string{"--context", e.Context}
	}
	return []string{"--host", e.Host}
}

// configDir returns the directory with docker's configuration.
func configDir(getenv func(string) string) (string, error) {
	if dir := getenv("DOCKER_CONFIG"); dir != "" {
		return dir, nil
	}
	home, err := os.UserHomeDir()
	if err != nil {
		// System services have no $HOME.
		if account, unknown := user.Current(); unknown == nil {
			return filepath.Join(account.HomeDir, ".docker"), nil
		}
		return "", fmt.Errorf("find docker's configuration: %w; set DOCKER_CONFIG to its directory", err)
	}
	return filepath.Join(home, ".docker"), nil
}

// fromEnvironment returns the endpoint of --host, $DOCKER_HOST or this machine.
func fromEnvironment(o Options, dir, context string) (*Endpoint, error) {
	host := cmp.Or(o.Host, o.Getenv("DOCKER_HOST"))
	if host == "" && context == "" && isSocket(o.Socket) {
		host = "unix://" + o.Socket
	}
	verify := o.Getenv("DOCKER_TLS_VERIFY") != ""
	secure := verify || o.Getenv("DOCKER_TLS") != ""
	e := &Endpoint{}
	var err error
	if e.Host, err = complete(cmp.Or(host, client.DefaultDockerHost), secure); err != nil {
		return nil, err
	}
	if secure && strings.HasPrefix(e.Host, "tcp://") {
		e.tls, err = tlsConfig(cmp.Or(o.Getenv("DOCKER_CERT_PATH"), dir), !verify)
	}
	return e, err
}

func isSocket(path string) bool {
	if path == "" {
		return false
	}
	info, err := os.Stat(path)
	return err == nil && info.Mode()&os.ModeSocket != 0
}

// complete returns host with its scheme and port, which may be missing.
func complete(host string, secure bool) (string, error) {
	host = strings.TrimSpace(host)
	scheme, address, ok := strings.Cut(host, "://")
	if !ok {
		scheme, address = "tcp", host
	}
	switch {
	case strings.HasPrefix(host, "/"):
		return "", fmt.Errorf("%s has no scheme: write unix://%s", host, host)
	case address == "":
		return "", fmt.Errorf("%s has no address", host)
	case scheme == "unix" || scheme == "npipe" || scheme == "ssh":
		return host, nil
	case scheme != "tcp":
		return "", fmt.Errorf("%s is no address of a Docker API: it begins with unix://, tcp://, ssh:// or npipe://", host)
	}
	address, path, _ := strings.Cut(address, "/")
	if _, _, err := net.SplitHostPort(address); err != nil {
		port := "2375"
		if secure {
			port = "2376"
		}
		address = net.JoinHostPort(strings.Trim(address, "[]"), port)
	}
	if strings.HasPrefix(address, ":") {
		address = "127.0.0.1" + address
	}
	return strings.TrimSuffix("tcp://"+address+"/"+path, "/"), nil
}

// Connect returns a client of the API. It does not wait for a connection: the first request does.
func (e *Endpoint) Connect() (*client.Client, error) {
	// Streams need HTTP/1.1.
	protocols := &http.Protocols{}
	protocols.SetHTTP1(true)
	transport := &http.Transport{Protocols: protocols, TLSClientConfig: e.tls, MaxIdleConnsPerHost: maxIdle, IdleConnTimeout: idleTimeout}
	options := []client.Opt{
		client.WithHTTPClient(&http.Client{Transport: transport, CheckRedirect: client.CheckRedirect}),
		client.WithHTTPHeaders(e.Headers),
		client.WithAPIVersion(e.apiVersion),
	}
	if strings.HasPrefix(e.Host, "ssh://") {
		remote, err := parseRemote(e.Host)
		if err != nil {
			return nil, err
		}
		// The path is never opened. With a socket's address, the client uses no HTTP proxy.
		options = append(options, client.WithHost("unix:///ssh"), client.WithDialContext(remote.dial))
	} else {
		options = append(options, client.WithHost(e.Host))
	}
	api, err := client.New(options...)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", e.Host, err)
	}
	return api, nil
}

// ConnectTo returns a client of the API at host, with TLS if docker's variables ask for it. It is for commands that
// need an API of their own choice, and negotiate its version.
func ConnectTo(host string) (*client.Client, error) {
	e, err := Find(Options{Host: host, Getenv: os.Getenv})
	if err != nil {
		return nil, err
	}
	e.apiVersion = ""
	return e.Connect()
}

// String describes the endpoint for people.
func (e *Endpoint) String() string {
	if e.Context != "" {
		return fmt.Sprintf("%s (docker context %s)", e.Host, e.Context)
	}
	return e.Host
}
