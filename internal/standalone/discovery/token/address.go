package token

import (
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/standalone/discovery"
)

// Options of this backend, and the environment variable that replaces HubOption.
const (
	HubOption      = "token.hub"        // https://host:port
	CAOption       = "token.cacertfile" // CA certificate file for the hub
	InsecureOption = "token.insecure"   // "true" allows http:// to other hosts than localhost
	HubVariable    = "SKEP_HUB"
)

// apiPath is the default path of a hub's API.
const apiPath = "/v1"

// maxToken is the maximum length of a token, of any kind of hub.
const maxToken = 128

// tokenURL is a parsed token:// URL.
type tokenURL struct {
	host  string // "host" or "host:port"; "" if missing
	path  string // path of the API; "" if missing
	token string
}

// parseTokenURL parses the part after token://, as [host[:port]/[path/]]TOKEN.
func parseTokenURL(rest string) (tokenURL, error) {
	var at tokenURL
	slash := strings.LastIndexByte(rest, '/')
	at.token = rest[slash+1:]
	if at.token == "" {
		return tokenURL{}, errors.New("token is empty: use token://TOKEN with the output of skep create")
	}
	if err := checkToken(at.token); err != nil {
		return tokenURL{}, err
	}
	if slash < 0 {
		return at, nil
	}
	host, path, _ := strings.Cut(rest[:slash], "/")
	if err := checkHost(host); err != nil {
		return tokenURL{}, err
	}
	if path = strings.Trim(path, "/"); path != "" {
		for part := range strings.SplitSeq(path, "/") {
			if !isPlain(part) || part == "." || part == ".." {
				return tokenURL{}, fmt.Errorf("token://: invalid path %q: use letters, digits and -_.~", path)
			}
		}
		at.path = "/" + path
	}
	at.host = host
	return at, nil
}

// checkToken does not include the token in its error: even one with a typo is almost secret.
func checkToken(token string) error {
	if len(token) > maxToken || !isPlain(token) || token == "." || token == ".." {
		return fmt.Errorf("token://: the token may have up to %d letters, digits and -_.~", maxToken)
	}
	return nil
}

// isPlain reports whether text needs no escaping in a URL path.
func isPlain(text string) bool {
	for _, c := range []byte(text) {
		switch {
		case c >= '0' && c <= '9', c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', strings.IndexByte("-_.~", c) >= 0:
		default:
			return false
		}
	}
	return text != ""
}

func checkHost(host string) error {
	u, err := url.Parse("https://" + host)
	if err != nil || u.Host != host || u.Hostname() == "" || u.User != nil || strings.HasSuffix(host, ":") ||
		strings.ContainsAny(host, " %,\\\"'<>") {
		return fmt.Errorf("token://: %q is not the address of a hub: use host or host:port", host)
	}
	if port := u.Port(); port != "" {
		if _, err := discovery.ParseEntries("h:" + port); err != nil {
			return fmt.Errorf("token://: %q is not the address of a hub: the port must be a number from 1 to 65535", host)
		}
	}
	return nil
}

// errNoHub is for users of Docker's former public hub.
var errNoHub = errors.New("no hub is given, and there is no public one any more: run skep hub, and set its address as token://host:port/TOKEN, " +
	"with --discovery-opt " + HubOption + "=https://host:port, or in the environment variable " + HubVariable)

// baseURL returns the base URL of the hub's API, from the token URL, the option or the environment,
// in this order.
func baseURL(at tokenURL, opts map[string]string, getenv func(string) string) (*url.URL, error) {
	if at.host != "" {
		u := &url.URL{Scheme: "https", Host: at.host, Path: at.path}
		if u.Path == "" {
			u.Path = apiPath
		}
		// A hub on this machine usually has no certificate, unless a CA is configured.
		if dockerapi.IsLoopback(u.Hostname()) && opts[CAOption] == "" {
			u.Scheme = "http"
		}
		return u, nil
	}
	from, text := HubOption, opts[HubOption]
	if text == "" {
		from, text = HubVariable, getenv(HubVariable)
	}
	if text == "" {
		return nil, errNoHub
	}
	return parseHub(from, text, opts[InsecureOption])
}

func parseHub(from, text, insecure string) (*url.URL, error) {
	u, err := url.Parse(text)
	if err != nil || (u.Scheme != "https" && u.Scheme != "http") || u.User != nil || u.RawQuery != "" || u.Fragment != "" || u.Opaque != "" || checkHost(u.Host) != nil {
		return nil, fmt.Errorf("%s: %q is not the address of a hub: use https://host:port", from, text)
	}
	if u.Path = strings.TrimRight(u.Path, "/"); u.Path == "" {
		u.Path = apiPath
	}
	u.RawPath = ""
	if u.Scheme == "http" && !dockerapi.IsLoopback(u.Hostname()) && insecure != "true" {
		return nil, fmt.Errorf("%s: refusing %s: without TLS anyone on the way can read the token; use https://, or add --discovery-opt %s=true to allow it", from, text, InsecureOption)
	}
	return u, nil
}
