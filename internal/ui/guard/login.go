package guard

import (
	"crypto/sha256"
	"crypto/subtle"
	"net/http"
	"time"
)

const loginPath = "/login"

// maxForm is the maximum size in bytes of a login form.
const maxForm = 4 << 10

// askForLogin answers a request without a session.
func (g *Guard) askForLogin(w http.ResponseWriter, r *http.Request) {
	switch {
	case g.config.Password == "":
		g.turnAway(w, http.StatusUnauthorized, page{
			Title: "skep",
			Text:  "This browser has not been admitted. Open the newest link that skep ui shows in its terminal.",
		})
	case r.Method == http.MethodGet && r.Header.Get("Sec-Fetch-Dest") != "empty" && r.Header.Get("Upgrade") == "":
		g.turnAway(w, http.StatusUnauthorized, page{Title: "Log in to skep", Form: true})
	default:
		refuse(w, http.StatusUnauthorized, "You are not logged in any more. Load the page again.")
	}
}

// login shows the login page, and starts a session if the password is right.
func (g *Guard) login(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodPost {
		write(w, http.StatusOK, page{Title: "Log in to skep", Form: true})
		return
	}
	if !g.attempts.allow(r.RemoteAddr) {
		w.Header().Set("Retry-After", "60")
		write(w, http.StatusTooManyRequests, page{Title: "Log in to skep", Text: "Too many attempts. Wait a minute, then try again.", Form: true})
		return
	}
	r.Body = http.MaxBytesReader(w, r.Body, maxForm)
	given, want := sha256.Sum256([]byte(r.PostFormValue("password"))), sha256.Sum256([]byte(g.config.Password))
	if subtle.ConstantTimeCompare(given[:], want[:]) != 1 {
		write(w, http.StatusForbidden, page{Title: "Log in to skep", Text: "The password is wrong.", Form: true})
		return
	}
	g.admit(w, time.Now().Add(sessionTime))
}
