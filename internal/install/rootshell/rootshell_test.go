//go:build unix

package rootshell

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// These programs stand for another machine. Its name says what it is like. ssh appends its arguments to the file commands.
const (
	fakeSSH = `echo "$*" >>"${0%/*}/commands"
while [ "$1" != -- ]; do shift; done
export HOST=$2 SSH_CONNECTION="192.0.2.9 50000 192.0.2.1 2222"
case $HOST in
unreachable) echo "ssh: connect to host $HOST port 22: No route to host" >&2; exit 255 ;;
talkative) echo Welcome ;;
esac
exec sh -c "${3:-}"`
	fakeID   = `if [ "$HOST" = root ]; then echo 0; else echo 1000; fi`
	fakeSudo = `if [ "$HOST" = nosudo ]; then exit 127; fi
if [ "$1" = -n ]; then
	shift
	[ "$HOST" = trusting ] || { echo "sudo: a password is required" >&2; exit 1; }
else
	shift 4
	IFS= read -r typed
	[ "$typed" = "it's \$ecret" ] || { echo "sudo: 1 incorrect password attempt" >&2; exit 1; }
fi
exec "$@"`
	password = "it's $ecret"
)

// installFakes returns a function that reads all command lines of ssh so far.
func installFakes(t *testing.T) (commands func() string) {
	t.Helper()
	dir := t.TempDir()
	for name, script := range map[string]string{"ssh": fakeSSH, "id": fakeID, "sudo": fakeSudo} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script+"\n"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	return func() string {
		text, err := os.ReadFile(filepath.Join(dir, "commands"))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
}

func answering(answer string) *Passwords {
	return &Passwords{Ask: func(Target) (string, error) { return answer, nil }}
}

func mustOpen(t *testing.T, host string, passwords *Passwords) *Shell {
	t.Helper()
	shell, err := Open(t.Context(), Target{Host: host}, passwords)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(shell.Close)
	return shell
}

func TestScript_getsValuesAsTextAndKeepsThemOutOfCommandLines(t *testing.T) {
	const value = "marker'; echo $(echo injected) `id` \"\\\n$HOME"
	commands := installFakes(t)
	for _, host := range []string{"root", "trusting", "asking"} {
		shell := mustOpen(t, host, answering(password))
		// cat would print the password or the rest of the script, if either were its input.
		got, err := shell.Script(t.Context(), "cat\nprintf %s \"$value\"", map[string]string{"value": value})
		if got != value || err != nil {
			t.Errorf("%s: the script prints %q, with the error %v", host, got, err)
		}
		if shell.Port != 2222 {
			t.Errorf("%s: SSH has the port %d", host, shell.Port)
		}
	}
	if text := commands(); strings.Contains(text, "marker") || strings.Contains(text, "ecret") {
		t.Errorf("the command lines have a value or the password:\n%s", text)
	}
}

func TestScript_endsAtItsFirstFailureAndReturnsItsMessage(t *testing.T) {
	installFakes(t)
	_, err := mustOpen(t, "root", &Passwords{}).Script(t.Context(), "echo 'No space left.' >&2\nfalse\necho more >&2", nil)
	if err == nil || err.Error() != "No space left" {
		t.Errorf("got the error %v", err)
	}
}

func TestDialer_givesThePasswordOnlyToSudo(t *testing.T) {
	installFakes(t)
	conn, err := mustOpen(t, "asking", answering(password)).Dialer("head -n 1")(t.Context(), "", "")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, "request\n"); err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(conn)
	if string(got) != "request\n" || err != nil {
		t.Errorf("the command has read %q, with the error %v", got, err)
	}
}

func TestOpen_asksOnceForAPasswordThatSeveralMachinesShare(t *testing.T) {
	installFakes(t)
	questions := 0
	passwords := &Passwords{Ask: func(Target) (string, error) {
		questions++
		return password, nil
	}}
	for _, host := range []string{"trusting", "n1", "n2"} {
		mustOpen(t, host, passwords)
	}
	if questions != 1 {
		t.Errorf("it has asked %d times", questions)
	}
}

func TestOpen_saysWhyItCannotBeRoot(t *testing.T) {
	installFakes(t)
	for _, c := range []struct {
		host      string
		passwords *Passwords
		want      string
	}{
		{"unreachable", &Passwords{}, "No route to host. Check that this works: ssh ssh://unreachable"},
		{"talkative", &Passwords{}, `the login prints "Welcome`},
		{"nosudo", &Passwords{}, "the machine has no sudo"},
		{"asking", &Passwords{}, "sudo is refused (sudo: a password is required)"},
		{"asking", answering("wrong"), "sudo is refused (sudo: 1 incorrect password attempt)"},
	} {
		_, err := Open(t.Context(), Target{Host: c.host}, c.passwords)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got the error %v, want one with %q", c.host, err, c.want)
		}
	}
}
