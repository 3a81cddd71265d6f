// Package guard admits only the user's browser to the page of skep ui: other sites that the browser
// visits, other users of the machine and other machines are refused.
//
// The browser shows that it is the user's by a token in the first link, or by a password. It then gets a
// cookie, which each further request must have.
//
// Browsers send a cookie to every port of its host. So the page is below a random path, to which the cookie is
// limited, and which only admitted browsers learn.
package guard

import (
	"crypto/rand"
	"crypto/subtle"
	"crypto/x509"
	"fmt"
	"net/http"
	"path"
	"strings"
	"sync"
	"time"
)

// Config configures a Guard.
type Config struct {
	// Certificate is that of the server; nil without TLS, which is for loopback addresses only.
	Certificate *x509.Certificate
	// Password is asked for on a login page. Without one, the first link has a token.
	Password string
	// ReadOnly refuses changes and terminals.
	ReadOnly bool
	// NewToken is called when a token has been used, with the token of the next link. It may be nil.
	NewToken func(token string)
}

const (
	// minPassword is the length in bytes below which passwords are refused.
	minPassword = 12
	// sessionTime is how long a login with a password lasts.
	sessionTime = 12 * time.Hour
)

// Guard decides which requests are admitted.
type Guard struct {
	config   Config
	cookie   string // name
	root     string // the secret path of the page, without a slash at its end
	attempts *attempts

	mu       sync.Mutex
	token    string               // of the next link, valid once; guarded by mu
	sessions map[string]time.Time // end of each, by the cookie's value; guarded by mu
}

// New returns a Guard.
func New(config Config) (*Guard, error) {
	if config.Password != "" && len(config.Password) < minPassword {
		return nil, fmt.Errorf("the password is shorter than %d characters: openssl rand -hex 16 makes a good one", minPassword)
	}
	return &Guard{
		config: config,
		// Cookies are shared by all ports of a host, so each process has a name of its own.
		cookie:   "skep-ui-" + rand.Text()[:8],
		root:     "/" + rand.Text(),
		attempts: newAttempts(),
		token:    rand.Text(),
		sessions: map[string]time.Time{},
	}, nil
}

// Token returns the token for the path /?token=TOKEN, which opens the page once. It is "" if there is a
// password.
func (g *Guard) Token() string {
	if g.config.Password != "" {
		return ""
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.token
}

// Root returns the path with which all links of the page must begin. It is a secret.
func (g *Guard) Root() string { return g.root }

// Wrap returns a handler that passes on the requests of the user's browser, without Root in their path.
func (g *Guard) Wrap(next http.Handler) http.Handler {
	admitted := http.StripPrefix(g.root, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if g.config.ReadOnly && changes(r) {
			refuse(w, http.StatusForbidden, "skep ui runs with --read-only, which forbids changes and terminals.")
			return
		}
		next.ServeHTTP(w, r)
	}))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		setHeaders(w.Header())
		if refusal := g.checkHost(r.Host); refusal != "" {
			refuse(w, http.StatusMisdirectedRequest, refusal)
			return
		}
		if r.URL.Path == "/guard.css" || r.URL.Path == "/guard.js" {
			http.ServeFileFS(w, r, assets, r.URL.Path)
			return
		}
		if r.Method == http.MethodGet && r.URL.Path == "/" && r.URL.Query().Has("token") {
			g.redeem(w, r)
			return
		}
		if refusal := checkOrigin(r); refusal != "" {
			refuse(w, http.StatusForbidden, refusal)
			return
		}
		if g.config.Password != "" && r.URL.Path == loginPath {
			g.login(w, r)
			return
		}
		if !g.admitted(r) {
			g.askForLogin(w, r)
			return
		}
		admitted.ServeHTTP(w, r)
	})
}

// changes reports whether a request may change something.
func changes(r *http.Request) bool {
	return r.Method != http.MethodGet && r.Method != http.MethodHead ||
		strings.HasPrefix(path.Clean("/"+r.URL.Path)+"/", "/terminal/")
}

// setHeaders sets the headers of all responses. Handlers may change them.
func setHeaders(h http.Header) {
	h.Set("Content-Security-Policy", "default-src 'self'; object-src 'none'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'")
	h.Set("X-Frame-Options", "DENY")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
	// With no-referrer, browsers would send forms with the origin "null".
	h.Set("Referrer-Policy", "same-origin")
}

// admitted reports whether a request is for the secret path, and has the cookie of a session.
func (g *Guard) admitted(r *http.Request) bool {
	cookie, err := r.Cookie(g.cookie)
	if err != nil || !strings.HasPrefix(r.URL.Path, g.root+"/") {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	end, ok := g.sessions[cookie.Value]
	return ok && (end.IsZero() || time.Now().Before(end))
}

// redeem exchanges the token of a link for a cookie.
func (g *Guard) redeem(w http.ResponseWriter, r *http.Request) {
	next, ok := g.useToken(r.URL.Query().Get("token"))
	if !ok {
		g.turnAway(w, http.StatusForbidden, page{Title: "skep", Text: "This link has been used, or is of an earlier " +
			"skep ui. Open the newest link that skep ui shows in its terminal. If you have not used this one, " +
			"another user of this machine may have: end skep ui."})
		return
	}
	if g.config.NewToken != nil {
		g.config.NewToken(next)
	}
	g.admit(w, time.Time{})
}

// useToken checks a token, and replaces it so that it is valid only once.
func (g *Guard) useToken(token string) (next string, ok bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.config.Password != "" || subtle.ConstantTimeCompare([]byte(token), []byte(g.token)) != 1 {
		return "", false
	}
	g.token = rand.Text()
	return g.token, true
}

// admit starts a session, and leads the browser to the page.
func (g *Guard) admit(w http.ResponseWriter, end time.Time) {
	http.SetCookie(w, &http.Cookie{
		Name: g.cookie, Value: g.newSession(end), Path: g.root + "/",
		HttpOnly: true, SameSite: http.SameSiteStrictMode, Secure: g.config.Certificate != nil,
	})
	// A redirect would count as a request from the site with the link, if it was on one, and have no
	// cookie. A page that leads on does not.
	w.Header().Set("Refresh", "0; url="+g.root+"/")
	write(w, http.StatusOK, page{
		Title: "skep", Text: "This browser may now see the cluster.", Link: "Go on", Instance: g.cookie, Root: g.root,
	})
}

// turnAway answers a request without a session. The page's script leads on if the browser has one.
func (g *Guard) turnAway(w http.ResponseWriter, status int, p page) {
	p.Instance = g.cookie
	write(w, status, p)
}

// newSession returns the cookie's value for a session that lasts until end, or as long as the Guard if that is zero.
func (g *Guard) newSession(end time.Time) string {
	value := rand.Text()
	g.mu.Lock()
	defer g.mu.Unlock()
	for old, end := range g.sessions {
		if !end.IsZero() && time.Now().After(end) {
			delete(g.sessions, old)
		}
	}
	g.sessions[value] = end
	return value
}
