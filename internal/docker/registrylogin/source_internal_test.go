package registrylogin

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/registry"
)

const secret = "hunter2"

func write(t *testing.T, path, content string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o700); err != nil {
		t.Fatal(err)
	}
}

// open returns a source for a configuration. helpers maps names to shell scripts.
func open(t *testing.T, config string, helpers map[string]string) *Source {
	t.Helper()
	dir := t.TempDir()
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	for name, script := range helpers {
		write(t, filepath.Join(dir, "docker-credential-"+name), "#!/bin/sh\n"+script)
	}
	write(t, filepath.Join(dir, "config.json"), config)
	s, err := Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// login returns user, password, identity token and server, with spaces between them.
func login(t *testing.T, s *Source, image string) string {
	t.Helper()
	auth, err := s.Login(t.Context(), image)
	if err != nil {
		t.Fatal(err)
	}
	if auth == "" {
		return ""
	}
	var got registry.AuthConfig
	if err := json.NewDecoder(base64.NewDecoder(base64.URLEncoding, strings.NewReader(auth))).Decode(&got); err != nil {
		t.Fatal(err)
	}
	return strings.Join([]string{got.Username, got.Password, got.IdentityToken, got.ServerAddress}, " ")
}

func TestLogin_asksCredHelpersThenCredsStoreThenAuths(t *testing.T) {
	s := open(t, `{"credsStore": "store",
		"credHelpers": {"ecr.test": "ecr", "acr.test": "acr", "plain.test": "", "none.test": "none", "n.test": "none"},
		"auths": {"ecr.test": {"auth": "dTpwOnE="}, "plain.test": {"auth": "dTpwOnE="},
			"none.test": {"auth": "dTpwOnE="}, "n.test": {}}}`, map[string]string{
		"ecr":   `echo '{"Username": "AWS", "Secret": "'$1'"}'`,
		"acr":   `echo '{"Username": "<token>", "Secret": "t"}'`,
		"store": `echo '{"Username": "store", "Secret": "'$(cat)'"}'`,
		"none":  "echo " + notFound + "; exit 1",
	})
	for image, want := range map[string]string{
		"ecr.test/app:1":                    "AWS get  ecr.test",
		"acr.test/app":                      "  t acr.test",
		"ecr.test:5000/app":                 "store ecr.test:5000  ecr.test:5000",
		"nginx":                             "store " + hubAddress + "  " + hubAddress,
		"plain.test/app":                    "u p:q  plain.test",
		"none.test/app":                     "u p:q  none.test",
		"n.test/app":                        "",
		"sha256:" + strings.Repeat("a", 64): "",
	} {
		if got := login(t, s, image); got != want {
			t.Errorf("%s: got %q, want %q", image, got, want)
		}
	}
}

func TestNodeLogin_givesATokenForAnyHostOnlyToListedRegistries(t *testing.T) {
	const (
		config  = `{"credsStore": "x", "credHelpers": {"helped.test": "x"}, "auths": {"https://logged-in.test": {}}}`
		anyHost = `echo '{"Username": "u", "Secret": "p"}'`
		oneHost = `[ "$(cat)" = other.test ] && ` + anyHost
	)
	for _, c := range []struct {
		helper, host string
		want         bool
	}{
		{anyHost, "helped.test", true}, {anyHost, "logged-in.test", true},
		{anyHost, "other.test", false}, {oneHost, "other.test", true},
	} {
		auth, err := open(t, config, map[string]string{"x": c.helper}).NodeLogin(t.Context(), c.host+"/app")
		if (auth != "") != c.want || (err == nil) != c.want {
			t.Errorf("%s, %s: got %q, %v", c.helper, c.host, auth, err)
		}
	}
}

func TestLogin_matchesKeysByHostAndPort(t *testing.T) {
	for _, c := range []struct {
		key, image string
		want       bool
	}{
		{hubAddress, "nginx", true},
		{"docker.io", "index.docker.io/me/app", true},
		{"index.docker.io", "me/app", true},
		{"https://r.test:5000/v2/", "r.test:5000/app", true},
		{"http://r.test", "r.test/app", true},
		{"[fd00::1]:5000", "[fd00::1]:5000/app", true},
		{"r.test", "r.test:5000/app", false},
		{"r.test", "r.test.example/app", false},
		{hubAddress, "r.test/docker.io/app", false},
	} {
		s := open(t, `{"auths": {"`+c.key+`": {"identitytoken": "t"}}}`, nil)
		if got := login(t, s, c.image); (got != "") != c.want {
			t.Errorf("key %s, image %s: got %q", c.key, c.image, got)
		}
	}
}

func TestLogin_readsTheFileAgainAsWindowsSavesIt(t *testing.T) {
	s := open(t, "", nil)
	text := "{\r\n\"auths\": {\"r.test\": {\"auth\": \"dTpw\"}}}\r\n"
	utf16 := strings.Join(strings.Split(text, ""), "\x00") + "\x00"
	for _, saved := range []string{"\xef\xbb\xbf" + text, "\xff\xfe" + utf16} {
		write(t, filepath.Join(s.path, "config.json"), saved)
		if got := login(t, s, "r.test/app"); got != "u p  r.test" {
			t.Errorf("%q: got %q", saved, got)
		}
	}
}

func TestOpen_namesTheCauseButNoSecret(t *testing.T) {
	for config, want := range map[string]string{
		"{\n\"auths\": " + secret:                           "invalid JSON in line 2",
		`{"auths": {"r.test": "` + secret + `"}}`:           "wrong type",
		`{"auths": {"r.test": {"auth": "` + secret + `"}}}`: "base64",
		`{"credsStore": "../bin/x"}`:                        "not the name of a credential helper",
		`{"credHelpers": {"r.test": "/bin/x"}}`:             "not the name of a credential helper",
		"{\x00}\x00":                                        "UTF-16",
	} {
		path := filepath.Join(t.TempDir(), "logins.json")
		write(t, path, config)
		_, err := Open(path)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), secret) {
			t.Errorf("%q: got %v, want %q", config, err, want)
		}
	}
	if _, err := Open(t.TempDir()); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a directory without config.json: %v", err)
	}
}

func TestLogin_reportsBrokenHelpersWithoutTheirOutput(t *testing.T) {
	for script, want := range map[string]string{
		"echo " + secret + "; echo " + secret + " >&2; exit 3": "exit status 3",
		"echo " + secret: "did not answer with JSON",
		"yes " + secret:  "wrote more than",
		"sleep 600":      "did not answer within",
	} {
		s := open(t, `{"credsStore": "x"}`, map[string]string{"x": script})
		if script == "sleep 600" {
			s.timeout = 10 * time.Millisecond
		}
		_, err := s.Login(t.Context(), "app")
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), secret) {
			t.Errorf("%s: got %v, want %q", script, err, want)
		}
	}
	_, err := open(t, `{"credsStore": "missing"}`, nil).Login(t.Context(), "app")
	if err == nil || !strings.Contains(err.Error(), "docker-credential-missing is not in the $PATH") {
		t.Errorf("a missing helper: %v", err)
	}
}

func TestLogin_givesHelpersAHomeButNotSkepsSecrets(t *testing.T) {
	t.Setenv("HOME", "")
	t.Setenv("SKEP_UNLOCK_KEY", secret)
	s := open(t, `{"credsStore": "x"}`, map[string]string{
		"x": `echo '{"Username": "'${HOME:+home}'", "Secret": "-'$SKEP_UNLOCK_KEY'"}'`,
	})
	if got := login(t, s, "r.test/app"); got != "home -  r.test" {
		t.Errorf("got %q", got)
	}
}

func TestLogin_sharesARunUnlessItIsAbandoned(t *testing.T) {
	s := open(t, `{"credsStore": "x"}`, map[string]string{"x": `echo '{"Username": "own", "Secret": "p"}'`})
	for want, result := range map[string]error{"shared p  r.test": nil, "own p  r.test": errAbandoned} {
		synctest.Test(t, func(t *testing.T) {
			finish := make(chan struct{})
			s.runs.DoChan("x r.test", func() (any, error) {
				<-finish
				return registry.AuthConfig{Username: "shared", Password: "p"}, result
			})
			impatient, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if _, err := s.Login(impatient, "r.test/app"); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("a caller with a deadline: %v", err)
			}
			time.AfterFunc(time.Second, func() { close(finish) })
			if got := login(t, s, "r.test/app"); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}

func FuzzParseConfig(f *testing.F) {
	f.Add(`{"auths": {"https://r.test/v1/": {"auth": "dTpw"}}, "credsStore": "a", "credHelpers": {"r": "b"}}`, "r")
	f.Add(`{"auths": {"": null}, "credHelpers": [`, hubHost)
	f.Fuzz(func(t *testing.T, text, host string) {
		cfg, err := parseConfig([]byte(text))
		if err != nil {
			return
		}
		if helper := cfg.helperFor(host); strings.ContainsAny(helper, "/\\ \n") {
			t.Errorf("accepted the helper %q", helper)
		}
		if login, _ := lookup(cfg.Auths, host); login.Auth != "" {
			t.Errorf("did not decode %q", login.Auth)
		}
	})
}

func TestParseConfig_namesTheSameInvalidLoginEachTime(t *testing.T) {
	for range 20 {
		_, err := parseConfig([]byte(`{"auths": {"b.test": {"auth": "?"}, "a.test": {"auth": "?"}}}`))
		if err == nil || !strings.Contains(err.Error(), "a.test") {
			t.Fatalf("got %v", err)
		}
	}
}
