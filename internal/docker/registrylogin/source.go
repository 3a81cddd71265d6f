// Package registrylogin finds logins for registries in a configuration file of the docker command: it runs
// the file's credential helpers, or reads its stored logins. It never writes the file, and its errors contain
// neither the file's secrets nor the output of a helper.
package registrylogin

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"time"

	"github.com/distribution/reference"
	"github.com/moby/moby/api/types/registry"
	"golang.org/x/sync/singleflight"
)

// Source provides the logins of one configuration file. It is safe for concurrent use.
type Source struct {
	path    string
	timeout time.Duration // for one run of a helper
	runs    singleflight.Group
}

// Open checks the configuration at path, which is a config.json or its directory.
func Open(path string) (*Source, error) {
	if _, err := readConfig(path); err != nil {
		return nil, err
	}
	return &Source{path: path, timeout: helperTimeout}, nil
}

// Login returns the value of the header X-Registry-Auth for an image, or "" if there is no login for its
// registry. It reads the file each time, because logins change.
func (s *Source) Login(ctx context.Context, image string) (string, error) {
	return s.login(ctx, image, false)
}

// NodeLogin is like Login for an image that another user has named. Some helpers give the same token for every host. If
// credsStore does, it serves only the registries that the file lists, so that a user's own registry does not get it.
func (s *Source) NodeLogin(ctx context.Context, image string) (string, error) {
	return s.login(ctx, image, true)
}

func (s *Source) login(ctx context.Context, image string, untrusted bool) (string, error) {
	ref, err := reference.ParseAnyReference(image)
	if err != nil {
		return "", fmt.Errorf("image %q: %w", image, err)
	}
	name, named := ref.(reference.Named)
	if !named {
		return "", nil // an image ID has no registry
	}
	cfg, err := readConfig(s.path)
	if err != nil {
		return "", err
	}
	host := reference.Domain(name)
	var login registry.AuthConfig
	if helper := cfg.helperFor(host); helper != "" {
		if login, err = s.askHelper(ctx, helper, serverAddress(host)); err != nil {
			return "", err
		}
	}
	if untrusted && hasSecret(login) && !cfg.lists(host) {
		if err := s.checkStore(ctx, cfg.CredsStore, host); err != nil {
			return "", err
		}
	}
	if !hasSecret(login) {
		login, _ = lookup(cfg.Auths, host)
	}
	if !hasSecret(login) {
		return "", nil
	}
	login.ServerAddress = serverAddress(host)
	encoded, err := json.Marshal(login)
	return base64.URLEncoding.EncodeToString(encoded), err
}

// checkStore returns an error if a helper has a login for a registry that cannot exist.
func (s *Source) checkStore(ctx context.Context, helper, host string) error {
	login, _ := s.askHelper(ctx, helper, "registry.invalid") // many helpers fail for a host that they do not know
	if hasSecret(login) {
		return fmt.Errorf("the node's login was not sent, because the credsStore %q has one for any host: "+
			"if it is meant for %s, add that registry to credHelpers in %s", helper, host, s.path)
	}
	return ctx.Err()
}

func hasSecret(login registry.AuthConfig) bool {
	return login.Password != "" || login.IdentityToken != "" || login.RegistryToken != ""
}
