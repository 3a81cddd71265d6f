package guard_test

import (
	"crypto/x509"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/skep/skep/internal/ui/guard"
)

const content = "three nodes and a service"

// site is a guarded server with a browser.
type site struct {
	*testing.T
	*httptest.Server
	guard *guard.Guard
}

// serve starts a server whose content is for the user alone.
func serve(t *testing.T, config guard.Config, secure bool) *site {
	t.Helper()
	s := &site{T: t}
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.guard.Wrap(http.HandlerFunc(show)).ServeHTTP(w, r) })
	if secure {
		s.Server = httptest.NewTLSServer(handler)
		config.Certificate = s.Certificate()
	} else {
		s.Server = httptest.NewServer(handler)
	}
	t.Cleanup(s.Close)
	var err error
	if s.guard, err = guard.New(config); err != nil {
		t.Fatal(err)
	}
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	s.Client().Jar = jar
	s.Client().CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return s
}

func show(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, content) }

// send sends a request with headers, of which "Host" is special, and returns the status and the body.
func (s *site) send(method, path string, headers map[string]string, form url.Values) (int, string) {
	s.Helper()
	r, err := http.NewRequestWithContext(s.Context(), method, s.URL+path, strings.NewReader(form.Encode()))
	if err != nil {
		s.Fatal(err)
	}
	if form != nil {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	for name, value := range headers {
		if name == "Host" {
			r.Host = value
			// The jar has no cookies for other hosts. An attacker's page could not send them either.
			for _, cookie := range s.Client().Jar.Cookies(mustParse(s.T, s.URL+path)) {
				r.AddCookie(cookie)
			}
			continue
		}
		r.Header.Set(name, value)
	}
	resp, err := s.Client().Do(r)
	if err != nil {
		s.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		s.Fatal(err)
	}
	if resp.Header.Get("Content-Security-Policy") == "" {
		s.Errorf("%s %s has no content security policy", method, path)
	}
	return resp.StatusCode, string(body)
}

// open uses the link that skep ui prints.
func (s *site) open() {
	s.Helper()
	if status, body := s.send("GET", "/?token="+s.guard.Token(), nil, nil); status != http.StatusOK || strings.Contains(body, content) {
		s.Fatalf("the first link: status %d, %s", status, body)
	}
}

func TestWrap_admitsOnlyTheUsersBrowser(t *testing.T) {
	s := serve(t, guard.Config{}, false)
	s.open()
	own := map[string]string{"Origin": s.URL}
	upgrade := func(origin string) map[string]string {
		return map[string]string{"Connection": "Upgrade", "Upgrade": "websocket", "Origin": origin}
	}
	port := s.URL[strings.LastIndex(s.URL, ":"):]
	for name, tc := range map[string]struct {
		method  string
		headers map[string]string
		want    int
	}{
		"a link on the page":              {"GET", map[string]string{"Sec-Fetch-Site": "same-origin"}, 200},
		"an address that the user types":  {"GET", map[string]string{"Sec-Fetch-Site": "none"}, 200},
		"a browser without Sec-Fetch":     {"GET", nil, 200},
		"a form of the page":              {"POST", own, 200},
		"a form without an origin":        {"POST", nil, 403},
		"a form of another site":          {"POST", map[string]string{"Origin": "https://other.example"}, 403},
		"a form of a hidden site":         {"POST", map[string]string{"Origin": "null"}, 403},
		"the same host with https":        {"POST", map[string]string{"Origin": "https://127.0.0.1" + port}, 403},
		"another port of this machine":    {"POST", map[string]string{"Origin": "http://127.0.0.1:1"}, 403},
		"a link on another site":          {"GET", map[string]string{"Sec-Fetch-Site": "cross-site"}, 403},
		"an image on another port":        {"GET", map[string]string{"Sec-Fetch-Site": "same-site"}, 403},
		"another name of this server":     {"GET", map[string]string{"Host": "rebound.example" + port}, 421},
		"another name without a port":     {"GET", map[string]string{"Host": "rebound.example"}, 421},
		"a name that begins like ours":    {"GET", map[string]string{"Host": "localhost.example" + port}, 421},
		"an address of another machine":   {"GET", map[string]string{"Host": "192.0.2.1" + port}, 421},
		"localhost through another port":  {"GET", map[string]string{"Host": "localhost:8080"}, 200},
		"IPv6":                            {"GET", map[string]string{"Host": "[::1]:8080"}, 200},
		"a WebSocket of the page":         {"GET", upgrade(s.URL), 200},
		"a WebSocket of another site":     {"GET", upgrade("http://other.example"), 403},
		"a WebSocket without an origin":   {"GET", map[string]string{"Connection": "Upgrade", "Upgrade": "websocket"}, 403},
		"a form with a foreign Sec-Fetch": {"POST", map[string]string{"Origin": s.URL, "Sec-Fetch-Site": "cross-site"}, 403},
	} {
		status, body := s.send(tc.method, s.guard.Root()+"/services", tc.headers, nil)
		if status != tc.want || strings.Contains(body, content) != (tc.want == 200) {
			t.Errorf("%s: status %d instead of %d, %s", name, status, tc.want, body)
		}
	}
}

func TestWrap_refusesRequestsWithoutCookie(t *testing.T) {
	s := serve(t, guard.Config{}, false)
	for _, path := range []string{
		s.guard.Root() + "/", "/", "/services", "/live", "/login",
		"/?token=", "/?token=wrong", "/services?token=" + s.guard.Token(),
	} {
		if status, body := s.send("GET", path, nil, nil); status < 400 || strings.Contains(body, content) {
			t.Errorf("%s: status %d, %s", path, status, body)
		}
	}
	if status, _ := s.send("GET", "/guard.css", nil, nil); status != 200 {
		t.Errorf("the style of the refusals: status %d", status)
	}
}

func TestWrap_acceptsATokenOnce(t *testing.T) {
	var next string
	s := serve(t, guard.Config{NewToken: func(token string) { next = token }}, false)
	first := s.guard.Token()
	// A link in a web mail or a terminal in the browser is on another site.
	if status, _ := s.send("GET", "/?token="+first, map[string]string{"Sec-Fetch-Site": "cross-site"}, nil); status != 200 {
		t.Fatalf("status %d", status)
	}
	if next == first || next != s.guard.Token() {
		t.Errorf("the next token is %q after %q", next, first)
	}
	if status, _ := s.send("GET", "/?token="+first, nil, nil); status != 403 || next != s.guard.Token() {
		t.Errorf("the same browser loads the link again: status %d, and the token %q became %q", status, next, s.guard.Token())
	}
	s.Client().Jar = nil // another browser
	if status, _ := s.send("GET", "/?token="+first, nil, nil); status != 403 {
		t.Errorf("another browser uses the link: status %d", status)
	}
	if status, _ := s.send("GET", "/?token="+next, nil, nil); status != 200 {
		t.Errorf("another browser uses the next link: status %d", status)
	}
}

func TestWrap_readOnly(t *testing.T) {
	s := serve(t, guard.Config{ReadOnly: true}, false)
	s.open()
	own := map[string]string{"Origin": s.URL}
	for request, want := range map[string]int{
		"GET /services": 200, "HEAD /services": 200, "GET /terminals": 200,
		"POST /actions/service/web/scale": 403, "DELETE /services": 403, "PUT /": 403,
		"GET /terminal/web": 403, "GET /terminal/web/connect": 403, "GET /terminal": 403, "GET //terminal/web": 403,
		"GET /%74erminal/web": 403, "GET /x/../terminal/web": 403,
	} {
		method, path, _ := strings.Cut(request, " ")
		if status, _ := s.send(method, s.guard.Root()+path, own, nil); status != want {
			t.Errorf("%s: status %d instead of %d", request, status, want)
		}
	}
}

func TestWrap_asksForThePassword(t *testing.T) {
	const password = "correct horse battery"
	s := serve(t, guard.Config{Password: password, ReadOnly: true}, true)
	if s.guard.Token() != "" {
		t.Error("links have a token although there is a password")
	}
	if status, body := s.send("GET", "/services", nil, nil); status != 401 || !strings.Contains(body, `type="password"`) {
		t.Errorf("without a login: status %d, %s", status, body)
	}
	logIn := func(password string, origin string) int {
		status, _ := s.send("POST", "/login", map[string]string{"Origin": origin}, url.Values{"password": {password}})
		return status
	}
	if status := logIn(password, "https://other.example"); status != 403 {
		t.Errorf("a login from another site: status %d", status)
	}
	if status := logIn("wrong", s.URL); status != 403 {
		t.Errorf("a wrong password: status %d", status)
	}
	if status := logIn(password, s.URL); status != 200 {
		t.Errorf("the right password: status %d", status)
	}
	if status, _ := s.send("GET", s.guard.Root()+"/services", nil, nil); status != 200 {
		t.Errorf("after the login: status %d", status)
	}
	var last int
	for range 20 {
		last = logIn("wrong", s.URL)
	}
	if last != http.StatusTooManyRequests {
		t.Errorf("the twentieth wrong password: status %d", last)
	}
	if status := logIn(password, s.URL); status != http.StatusTooManyRequests {
		t.Errorf("the right password after too many attempts: status %d", status)
	}
}

func TestWrap_acceptsTheNamesOfItsCertificate(t *testing.T) {
	s := serve(t, guard.Config{}, true) // its certificate is for example.com, 127.0.0.1 and ::1
	s.open()
	for host, want := range map[string]int{"example.com": 200, "example.com:8443": 200, "192.0.2.1": 200, "rebound.example": 421, "": 200} {
		if status, _ := s.send("GET", s.guard.Root()+"/", map[string]string{"Host": host}, nil); status != want {
			t.Errorf("host %q: status %d instead of %d", host, status, want)
		}
	}
}

func TestWrap_protectsItsCookie(t *testing.T) {
	for _, secure := range []bool{false, true} {
		s := serve(t, guard.Config{}, secure)
		resp, err := s.Client().Get(s.URL + "/?token=" + s.guard.Token())
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		cookies := resp.Cookies()
		if len(cookies) != 1 || !cookies[0].HttpOnly || cookies[0].SameSite != http.SameSiteStrictMode || cookies[0].Secure != secure {
			t.Errorf("secure %v: cookies %v", secure, cookies)
		}
	}
}

// Browsers send cookies to all ports of a host.
func TestWrap_keepsItsCookieFromOtherPorts(t *testing.T) {
	for _, password := range []string{"", "correct horse battery"} {
		s := serve(t, guard.Config{Password: password}, false)
		own := map[string]string{"Origin": s.URL}
		for _, path := range []string{"/", "/services", "/login", "/?token=wrong", "/guard.js", "/guard.css", "//"} {
			for _, method := range []string{"GET", "POST"} {
				if _, body := s.send(method, path, own, nil); strings.Contains(body, s.guard.Root()[1:]) {
					t.Errorf("%s %s shows the secret path without a login", method, path)
				}
			}
		}
		if password == "" {
			s.open()
		} else {
			s.send("POST", "/login", own, url.Values{"password": {password}})
		}
		if status, _ := s.send("GET", s.guard.Root()+"/", nil, nil); status != http.StatusOK {
			t.Errorf("the page: status %d", status)
		}
		for _, path := range []string{"/", "/services", "/login"} {
			if cookies := s.Client().Jar.Cookies(mustParse(t, "http://127.0.0.1:1"+path)); len(cookies) > 0 {
				t.Errorf("%s of another port gets %v", path, cookies)
			}
		}
	}
}

func TestNew_refusesShortPasswords(t *testing.T) {
	if _, err := guard.New(guard.Config{Password: "swarm123", Certificate: &x509.Certificate{}}); err == nil || !strings.Contains(err.Error(), "12 characters") {
		t.Errorf("got error %v", err)
	}
}

func mustParse(t *testing.T, address string) *url.URL {
	t.Helper()
	u, err := url.Parse(address)
	if err != nil {
		t.Fatal(err)
	}
	return u
}
