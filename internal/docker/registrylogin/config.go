package registrylogin

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/registry"

	"github.com/skep/skep/internal/lib/textfile"
)

const (
	maxConfigSize = 1 << 20
	hubHost       = "docker.io"
	// hubAddress is the key under which docker login stores Docker Hub's login.
	hubAddress = "https://index.docker.io/v1/"
)

// helperName excludes paths: a helper is always a program in $PATH.
var helperName = regexp.MustCompile(`^[\w.+-]*$`)

// config is the part of a config.json that is about logins.
type config struct {
	Auths       map[string]registry.AuthConfig `json:"auths"`
	CredHelpers map[string]string              `json:"credHelpers"`
	CredsStore  string                         `json:"credsStore"`
}

func readConfig(path string) (*config, error) {
	info, err := os.Stat(path)
	if err == nil && info.IsDir() {
		path = filepath.Join(path, "config.json")
		info, err = os.Stat(path)
	}
	if err != nil {
		return nil, fmt.Errorf("read registry logins: %w", err)
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s must be a regular file, because it is read for each login", path)
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read registry logins: %w", err)
	}
	defer file.Close()
	text, err := textfile.Read(file, maxConfigSize)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	cfg, err := parseConfig(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return cfg, nil
}

// parseConfig validates a configuration, and decodes its "auth" fields into user names and passwords.
func parseConfig(text []byte) (*config, error) {
	cfg := new(config)
	if len(bytes.TrimSpace(text)) == 0 {
		return cfg, nil // the docker command accepts an empty file, too
	}
	if err := json.Unmarshal(text, cfg); err != nil {
		return nil, describeJSONError(text, err)
	}
	for _, helper := range append(slices.Sorted(maps.Values(cfg.CredHelpers)), cfg.CredsStore) {
		if !helperName.MatchString(helper) {
			return nil, fmt.Errorf("%q is not the name of a credential helper: "+
				"write NAME for the program docker-credential-NAME in $PATH", helper)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(cfg.Auths)) {
		login := cfg.Auths[key]
		if login.Auth == "" {
			continue
		}
		decoded, err := base64.StdEncoding.DecodeString(login.Auth)
		user, password, found := strings.Cut(string(decoded), ":")
		if err != nil || !found || user == "" {
			return nil, fmt.Errorf(`"auth" of %q is not USER:PASSWORD in base64: run docker login again`, hostOf(key))
		}
		login.Username, login.Password, login.Auth = user, strings.Trim(password, "\x00"), ""
		cfg.Auths[key] = login
	}
	return cfg, nil
}

// describeJSONError replaces the errors of encoding/json, which quote their input, by a position.
func describeJSONError(text []byte, err error) error {
	line := func(offset int64) int { return 1 + bytes.Count(text[:min(offset, int64(len(text)))], []byte("\n")) }
	if bytes.IndexByte(text, 0) >= 0 {
		return errors.New("the file is binary, or UTF-16 without a byte-order mark: save it as UTF-8")
	}
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return fmt.Errorf("invalid JSON in line %d: check its quotes, commas and brackets", line(syntax.Offset))
	}
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return fmt.Errorf("the value in line %d has the wrong type for a config.json of Docker", line(wrong.Offset))
	}
	return errors.New("invalid JSON")
}

// helperFor returns the name of a registry's helper, or "". An empty entry in credHelpers exempts a registry
// from credsStore.
func (c *config) helperFor(host string) string {
	if helper, found := lookup(c.CredHelpers, host); found {
		return helper
	}
	return c.CredsStore
}

// lists reports whether the file names a registry. docker login adds it to auths, also with a credsStore.
func (c *config) lists(host string) bool {
	_, hasHelper := lookup(c.CredHelpers, host)
	_, hasAuth := lookup(c.Auths, host)
	return hasHelper || hasAuth
}

// lookup returns a registry's entry. The key that docker login writes takes precedence over other spellings.
func lookup[V any](entries map[string]V, host string) (entry V, found bool) {
	if entry, found = entries[serverAddress(host)]; found {
		return entry, true
	}
	for _, key := range slices.Sorted(maps.Keys(entries)) {
		if strings.EqualFold(hostOf(key), host) {
			return entries[key], true
		}
	}
	return entry, false
}

// serverAddress returns the name by which helpers and the engine know a registry.
func serverAddress(host string) string {
	if host == hubHost {
		return hubAddress
	}
	return host
}

// hostOf returns the host and port of a key, which may be a URL.
func hostOf(key string) string {
	if _, rest, isURL := strings.Cut(key, "://"); isURL {
		key = rest
	}
	host, _, _ := strings.Cut(key, "/")
	host = host[strings.LastIndexByte(host, '@')+1:]
	if host == "index.docker.io" {
		return hubHost
	}
	return host
}
