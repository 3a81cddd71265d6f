package guard

import (
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
)

// checkHost refuses names that do not belong to the server. A site can make its own name resolve to this
// server's address (DNS rebinding), and would then be of the same origin.
func (g *Guard) checkHost(host string) (refusal string) {
	name := host
	if n, _, err := net.SplitHostPort(host); err == nil {
		name = n
	}
	name = strings.Trim(name, "[]")
	ip := net.ParseIP(name)
	if g.config.Certificate == nil {
		// Any port: it may be forwarded by ssh.
		if strings.EqualFold(name, "localhost") || ip != nil && ip.IsLoopback() {
			return ""
		}
		return fmt.Sprintf("skep ui answers only at 127.0.0.1 and localhost, not at %q.", name)
	}
	if ip != nil || g.config.Certificate.VerifyHostname(name) == nil {
		return ""
	}
	return fmt.Sprintf("The certificate of skep ui is not valid for %q. Use a name that it has, or the IP address.", name)
}

// checkOrigin refuses requests that other sites have caused.
func checkOrigin(r *http.Request) (refusal string) {
	const other = "This request comes from another site. Open skep ui itself."
	site := r.Header.Get("Sec-Fetch-Site")
	if site != "" && site != "same-origin" && site != "none" {
		return other
	}
	origin := r.Header.Get("Origin")
	if origin != "" && !sameOrigin(origin, r) {
		return other
	}
	// Browsers send an origin with these. What does not is no browser, or a very old one.
	if origin == "" && site != "same-origin" && (r.Method != http.MethodGet && r.Method != http.MethodHead || r.Header.Get("Upgrade") != "") {
		return "This request does not say which site it comes from. Use a newer browser."
	}
	return ""
}

func sameOrigin(origin string, r *http.Request) bool {
	scheme := "http"
	if r.TLS != nil {
		scheme = "https"
	}
	u, err := url.Parse(origin)
	return err == nil && u.Scheme == scheme && strings.EqualFold(u.Host, r.Host)
}
