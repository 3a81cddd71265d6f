package dockerapi

import "net/http"

// AuthorizedPath returns the path that routes see behind plugins, and the URI that the
// plugins see. Both are "" for a request that is rejected.
func AuthorizedPath(r *http.Request) (routed, told string) {
	a := NewAuthorizer(nil)
	out, q, err := a.read(nil, r)
	if err != nil {
		return "", ""
	}
	return out.URL.Path, q.RequestURI
}

// PluginURL returns the plugin address in a .json file.
func PluginURL(spec []byte) (string, error) {
	p, err := parsePluginJSON("p", spec)
	if err != nil {
		return "", err
	}
	return p.base, nil
}
