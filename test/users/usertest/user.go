//go:build linux

package usertest

import (
	"archive/zip"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
)

// ListenFlag is the flag that the daemons of managers need.
const ListenFlag = "--user-listen=:2376"

// timeout detects hangs. It does not measure speed.
const timeout = 2 * time.Minute

// Admin adds users.
type Admin struct {
	Lab  *lab.Lab
	Exe  string // skep
	CLI  labtest.CLI
	Host string // a manager's unix socket, in the form of DOCKER_HOST
}

// User is a user with a certificate. Its programs run in the lab's LAN, with its docker context selected.
type User struct {
	Name string
	File string // of skep user add
	// Address is the manager's address in the file.
	Address netip.AddrPort
	// TLS has the user's certificate, and trusts the managers. It must not be changed.
	TLS *tls.Config
	// HTTP sends requests as the user. Their URLs begin with URL.
	HTTP *http.Client
	URL  string

	admin Admin
	home  string
}

// Add runs skep user add with flags such as --role, and imports the file with docker.
func (a Admin) Add(tb testing.TB, name string, flags ...string) *User {
	tb.Helper()
	u := &User{Name: name, admin: a, home: tb.TempDir()}
	u.File = filepath.Join(u.home, name+".zip")
	if _, err := a.User(slices.Concat([]string{"add", name, "-o", u.File}, flags)...); err != nil {
		tb.Fatal(err)
	}
	if _, err := u.run("default", a.CLI.Path, "context", "import", name, u.File); err != nil {
		tb.Fatal(err)
	}
	if err := u.load(); err != nil {
		tb.Fatalf("read %s: %v", u.File, err)
	}
	return u
}

// User runs a subcommand of skep user. The error has all that it has printed.
func (a Admin) User(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	args = slices.Concat([]string{"user"}, args, []string{"--host", a.Host})
	out, err := exec.CommandContext(ctx, a.Exe, args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("skep %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return string(out), nil
}

func (u *User) load() error {
	archive, err := zip.OpenReader(u.File)
	if err != nil {
		return err
	}
	defer archive.Close()
	var files [4][]byte
	for i, name := range []string{"meta.json", "tls/docker/ca.pem", "tls/docker/cert.pem", "tls/docker/key.pem"} {
		if files[i], err = fs.ReadFile(archive, name); err != nil {
			return err
		}
	}
	var meta struct {
		Endpoints map[string]struct{ Host string }
	}
	if err := json.Unmarshal(files[0], &meta); err != nil {
		return err
	}
	if u.Address, err = netip.ParseAddrPort(strings.TrimPrefix(meta.Endpoints["docker"].Host, "tcp://")); err != nil {
		return err
	}
	pair, err := tls.X509KeyPair(files[2], files[3])
	if err != nil {
		return err
	}
	u.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
	u.TLS.RootCAs.AppendCertsFromPEM(files[1])
	dial := func(ctx context.Context, _, address string) (net.Conn, error) {
		to, err := netip.ParseAddrPort(address)
		if err != nil {
			return nil, err
		}
		return u.admin.Lab.Dial(ctx, to)
	}
	transport := &http.Transport{TLSClientConfig: u.TLS, DialContext: dial, DisableKeepAlives: true}
	u.HTTP, u.URL = &http.Client{Transport: transport, Timeout: timeout}, "https://"+u.Address.String()
	return nil
}

// Docker runs a docker command and returns its output. The error has all that the command has printed.
func (u *User) Docker(args ...string) (string, error) {
	return u.run(u.Name, u.admin.CLI.Path, args...)
}

// Skep is like Docker, for a command of skep.
func (u *User) Skep(args ...string) (string, error) { return u.run(u.Name, u.admin.Exe, args...) }

// Command returns a command for docker, skep or another program that uses the docker context.
func (u *User) Command(ctx context.Context, program string, args ...string) *exec.Cmd {
	return u.command(ctx, u.Name, program, args...)
}

func (u *User) command(ctx context.Context, dockerContext, program string, args ...string) *exec.Cmd {
	cmd := u.admin.Lab.Command(ctx, lab.Hub, program, args...)
	cmd.Env = append(os.Environ(), "HOME="+u.home, "DOCKER_CONFIG="+filepath.Join(u.home, ".docker"),
		"DOCKER_CONTEXT="+dockerContext, "DOCKER_CLI_HINTS=false", "GOMAXPROCS=1")
	cmd.Env = slices.DeleteFunc(cmd.Env, func(v string) bool {
		name, _, _ := strings.Cut(strings.ToUpper(v), "=")
		return name == "DOCKER_HOST" || strings.HasSuffix(name, "_PROXY")
	})
	return cmd
}

func (u *User) run(dockerContext, program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	command := func() *exec.Cmd { return u.command(ctx, dockerContext, program, args...) }
	out, complaint, err := labtest.RunDocker(command)
	if err != nil {
		return "", fmt.Errorf("%s %s as %s: %w: %s%s", filepath.Base(program), strings.Join(args, " "), u.Name, err,
			out, complaint)
	}
	return strings.TrimSpace(out), nil
}
