package dockerhost

import (
	"crypto/sha256"
	"encoding/hex"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/testing/certtest"
)

// home is a directory with docker's configuration.
type home struct {
	*testing.T
	dir string
}

func newHome(t *testing.T) home { return home{t, t.TempDir()} }

func (h home) write(path, text string) {
	h.Helper()
	path = filepath.Join(h.dir, path)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		h.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		h.Fatal(err)
	}
}

// addContext stores a context as docker does, and returns its ID.
func (h home) addContext(name, text string) string {
	h.Helper()
	sum := sha256.Sum256([]byte(name))
	id := hex.EncodeToString(sum[:])
	h.write(filepath.Join("contexts", "meta", id, "meta.json"), text)
	return id
}

func (h home) find(o Options, env map[string]string) (*Endpoint, error) {
	o.Getenv = func(name string) string {
		if name == "DOCKER_CONFIG" {
			return h.dir
		}
		return env[name]
	}
	return Find(o)
}

func TestFind_order(t *testing.T) {
	h := newHome(t)
	for _, name := range []string{"flag", "env", "current"} {
		h.addContext(name, `{"Name":"`+name+`","Metadata":{},"Endpoints":{"docker":{"Host":"tcp://`+name+`.context:2375","SkipTLSVerify":false}}}`)
	}
	socket := filepath.Join(t.TempDir(), "skep.sock")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	all := map[string]string{"DOCKER_HOST": "tcp://env:2375", "DOCKER_CONTEXT": "env"}
	onlyContext := map[string]string{"DOCKER_CONTEXT": "env"}
	type test struct {
		name    string
		options Options
		env     map[string]string
		want    string
	}
	check := func(tests ...test) {
		t.Helper()
		for _, tc := range tests {
			tc.options.Socket = socket
			e, err := h.find(tc.options, tc.env)
			if err != nil || e.Host != tc.want {
				t.Errorf("%s: got %v, %v instead of %s", tc.name, e, err, tc.want)
			}
		}
	}
	check(
		test{"nothing set, with the socket of skep daemon", Options{}, nil, "unix://" + socket},
		test{"the default context by name", Options{Context: "default"}, nil, client.DefaultDockerHost},
	)
	h.write("config.json", `{"currentContext":"current"}`)
	check(
		test{"--host before all", Options{Host: "tcp://flag:2375"}, all, "tcp://flag:2375"},
		test{"--context before the environment", Options{Context: "flag"}, all, "tcp://flag.context:2375"},
		test{"--context default with DOCKER_HOST", Options{Context: "default"}, all, "tcp://env:2375"},
		test{"DOCKER_HOST before DOCKER_CONTEXT", Options{}, all, "tcp://env:2375"},
		test{"DOCKER_CONTEXT before the current context", Options{}, onlyContext, "tcp://env.context:2375"},
		test{"the current context", Options{}, nil, "tcp://current.context:2375"},
		test{"DOCKER_CONTEXT=default", Options{}, map[string]string{"DOCKER_CONTEXT": "default"}, client.DefaultDockerHost},
	)
	if _, err := h.find(Options{Host: "tcp://a", Context: "flag"}, nil); err == nil || !strings.Contains(err.Error(), "set one of them") {
		t.Errorf("--host and --context: got error %v", err)
	}
}

func TestFind_addresses(t *testing.T) {
	h := newHome(t)
	for host, want := range map[string]string{
		"unix:///run/x.sock":      "unix:///run/x.sock",
		"tcp://10.0.0.1":          "tcp://10.0.0.1:2375",
		"10.0.0.1:1234":           "tcp://10.0.0.1:1234",
		":2375":                   "tcp://127.0.0.1:2375",
		"tcp://[2001:db8::1]":     "tcp://[2001:db8::1]:2375",
		"tcp://proxy:80/docker":   "tcp://proxy:80/docker",
		"ssh://root@n1":           "ssh://root@n1",
		" unix:///run/x.sock\r\n": "unix:///run/x.sock",
		"/run/x.sock":             "error: write unix:///run/x.sock",
		"https://n1":              "error: begins with unix://",
		"tcp://":                  "error: has no address",
	} {
		e, err := h.find(Options{}, map[string]string{"DOCKER_HOST": host})
		if part, bad := strings.CutPrefix(want, "error: "); bad {
			if err == nil || !strings.Contains(err.Error(), part) {
				t.Errorf("%q: got %v, %v", host, e, err)
			}
		} else if err != nil || e.Host != want {
			t.Errorf("%q: got %v, %v instead of %s", host, e, err, want)
		}
	}
}

func TestFind_readsFilesAsPeopleHaveThem(t *testing.T) {
	h := newHome(t)
	h.write("config.json", "\xef\xbb\xbf{\r\n\t\"currentContext\": \"büro\"\r\n}\r\n")
	h.addContext("büro", "\xff\xfe"+utf16("{\r\n\"Endpoints\": {\"docker\": {\"Host\": \"ssh://n1\"}}}"))
	if e, err := h.find(Options{}, nil); err != nil || e.String() != "ssh://n1 (docker context büro)" {
		t.Errorf("with byte-order marks: %v, %v", e, err)
	}
	h.write("config.json", `{"currentContext": `)
	if _, err := h.find(Options{}, nil); err == nil || !strings.Contains(err.Error(), filepath.Join(h.dir, "config.json")) {
		t.Errorf("a damaged configuration: got error %v", err)
	}
	if _, err := h.find(Options{Host: "ssh://n1"}, nil); err != nil {
		t.Errorf("a damaged configuration that does not matter: %v", err)
	}
	h.addContext("other", `{"Endpoints":{"kubernetes":{}}}`)
	for name, want := range map[string]string{"gone": "docker context ls", "other": "no Docker API"} {
		if _, err := h.find(Options{Context: name}, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("context %s: got error %v", name, err)
		}
	}
}

// utf16 encodes ASCII as UTF-16, little endian.
func utf16(text string) string { return strings.Join(strings.Split(text, ""), "\x00") + "\x00" }

func TestConnect_tls(t *testing.T) {
	authority := certtest.NewAuthority(t, "test")
	files := authority.Files("127.0.0.1")
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", "1.44")
		w.Header().Set("Test-Header", r.Header.Get("Test-Header"))
		_, _ = w.Write([]byte("OK"))
	}))
	endpointFiles := newHome(t)
	for _, name := range []string{"ca.pem", "cert.pem", "key.pem"} {
		text, err := os.ReadFile(filepath.Join(files, name))
		if err != nil {
			t.Fatal(err)
		}
		// As saved on Windows.
		endpointFiles.write(name, "\xef\xbb\xbf"+strings.ReplaceAll(string(text), "\n", "\r\n"))
	}
	config, err := tlsConfig(files, false)
	if err != nil {
		t.Fatal(err)
	}
	config.ClientCAs, config.ClientAuth = config.RootCAs, 4 // require and verify
	server.TLS = config
	server.StartTLS()
	defer server.Close()
	host := "tcp://" + server.Listener.Addr().String()

	h := newHome(t)
	id := h.addContext("secure", `{"Endpoints":{"docker":{"Host":"`+host+`"}}}`)
	if err := os.CopyFS(filepath.Join(h.dir, "contexts", "tls", id, "docker"), os.DirFS(endpointFiles.dir)); err != nil {
		t.Fatal(err)
	}
	for name, tc := range map[string]struct {
		options Options
		env     map[string]string
		want    string
	}{
		"environment":          {Options{Host: host}, map[string]string{"DOCKER_TLS_VERIFY": "1", "DOCKER_CERT_PATH": endpointFiles.dir}, ""},
		"without verification": {Options{Host: host}, map[string]string{"DOCKER_TLS": "1", "DOCKER_CERT_PATH": endpointFiles.dir}, ""},
		"context":              {Options{Context: "secure"}, nil, ""},
		"without TLS":          {Options{Host: host}, nil, "HTTPS server"},
		"unknown authority":    {Options{Host: host}, map[string]string{"DOCKER_TLS_VERIFY": "1"}, "certificate"},
	} {
		e, err := h.find(tc.options, tc.env)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		err = ping(t, e)
		if tc.want == "" && err != nil || tc.want != "" && (err == nil || !strings.Contains(err.Error(), tc.want)) {
			t.Errorf("%s: got error %v", name, err)
		}
	}
}

func ping(t *testing.T, e *Endpoint) error {
	t.Helper()
	api, err := e.Connect()
	if err != nil {
		return err
	}
	defer api.Close()
	_, err = api.Ping(t.Context(), client.PingOptions{})
	return err
}
