package receiver

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http/httptest"
	"net/textproto"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const twoAddresses = "?from=skep@x&to=ana@x,bob@x"

// fakeServer is a mail server at the end of a pipe. Its keys are commands; "." is the end of the text.
type fakeServer struct {
	replies  map[string]string
	delays   map[string]time.Duration
	commands []string
}

func (f *fakeServer) serve(conn net.Conn) {
	defer conn.Close()
	client := textproto.NewConn(conn)
	reply := "220 ready"
	for client.PrintfLine("%s", reply) == nil {
		command, err := client.ReadLine()
		if err != nil {
			return
		}
		if command == "DATA" {
			_ = client.PrintfLine("354 go on")
			_, _ = client.ReadDotBytes()
			command = "."
		}
		f.commands = append(f.commands, command)
		time.Sleep(f.delays[command]) // in virtual time
		reply = "250 ok"
		if special, ok := f.replies[command]; ok {
			reply = special
		}
	}
}

// exchange runs a session between two ends of a connection.
func (f *fakeServer) exchange(t *testing.T, rawURL string, m Message, near, far net.Conn) (Refusals, error) {
	server, err := url.Parse(rawURL)
	if err != nil {
		t.Fatal(err)
	}
	l, err := newLetter(server, m)
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	defer func() { <-done }()
	go func() {
		defer close(done)
		f.serve(far)
	}()
	s := &mailSession{server: server, conn: near}
	return s.run(t.Context(), l)
}

func (f *fakeServer) send(t *testing.T, m Message) (refused Refusals, err error) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		refused, err = f.exchange(t, "smtp://mail"+twoAddresses, m, near, far)
	})
	return refused, err
}

func TestMail_reachesTheAddressesThatAreAccepted(t *testing.T) {
	for reply, isTemporary := range map[string]bool{"550 unknown": false, "450 greylisted": true} {
		f := &fakeServer{replies: map[string]string{"RCPT TO:<ana@x>": reply}}
		refused, err := f.send(t, Message{})
		want := Refusals{{Address: "ana@x", Reason: "the server answers " + reply, IsTemporary: isTemporary}}
		if err != nil || !slices.Equal(refused, want) || !slices.Contains(f.commands, ".") {
			t.Errorf("%s: got %v, %v after %q", reply, refused, err, f.commands)
		}
	}
}

func TestMail_failsIfItsOnlyAddressIsRefused(t *testing.T) {
	f := &fakeServer{replies: map[string]string{"RCPT TO:<bob@x>": "550 unknown"}}
	_, err := f.send(t, Message{To: []string{"bob@x"}})
	if _, ok := errors.AsType[Refusals](err); !ok || slices.Contains(f.commands, ".") {
		t.Errorf("got %v after %q", err, f.commands)
	}
}

func TestMail_isRejectedOnlyByAPermanentReplyToItsText(t *testing.T) {
	for reply, isRejected := range map[string]bool{"554 spam": true, "451 busy": false} {
		f := &fakeServer{replies: map[string]string{".": reply}}
		_, err := f.send(t, Message{})
		if !strings.HasSuffix(fmt.Sprint(err), reply) || errors.Is(err, ErrRejected) != isRejected {
			t.Errorf("%s: got %v", reply, err)
		}
	}
}

func TestMail_waitsTenMinutesForTheReplyToItsText(t *testing.T) {
	for _, c := range []struct {
		command string
		delay   time.Duration
		want    string
	}{
		{".", 9 * time.Minute, "<nil>"},
		{".", 11 * time.Minute, "no answer within 10m"},
		{"RCPT TO:<bob@x>", 50 * time.Second, "<nil>"},
		{"RCPT TO:<bob@x>", 2 * time.Minute, "no answer within 1m"},
		{"QUIT", time.Hour, "<nil>"},
	} {
		f := &fakeServer{delays: map[string]time.Duration{c.command: c.delay}}
		if _, err := f.send(t, Message{}); fmt.Sprint(err) != c.want {
			t.Errorf("%s takes %s: got %v", c.command, c.delay, err)
		}
	}
}

func TestMail_logsInWithPlainAndNeverQuotesTheLogin(t *testing.T) {
	https := httptest.NewTLSServer(nil) // for its certificate
	defer https.Close()
	f := &fakeServer{replies: map[string]string{
		"EHLO " + ownGreeting():           "250-mail\r\n250 AUTH NTLM CRAM-MD5 PLAIN",
		"AUTH PLAIN AHQwa2VuAHMzY3JldA==": "235 welcome",
		"MAIL FROM:<skep@x>":              "553 t0ken with s3cret may not send",
	}}
	listener, err := tls.Listen("tcp", "127.0.0.1:0", https.TLS)
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	near, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	far, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	near = tls.Client(near, &tls.Config{InsecureSkipVerify: true})
	_, err = f.exchange(t, "smtps://t0ken:s3cret@mail"+twoAddresses, Message{}, near, far)
	if fmt.Sprint(err) != "the server answers 553 LOGIN with LOGIN may not send" {
		t.Errorf("got %v after %q", err, f.commands)
	}
}

// ownGreeting returns the name with which this machine greets a server on its loopback address.
func ownGreeting() string {
	hostname, _ := os.Hostname()
	return greetingName(hostname, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
}

func TestGreetingName_isAFullNameOrAnAddress(t *testing.T) {
	for _, c := range []struct{ hostname, address, want string }{
		{"n1.example.com", "192.0.2.1", "n1.example.com"},
		{"n1", "192.0.2.1", "[192.0.2.1]"},
		{"localhost.localdomain", "192.0.2.1", "[192.0.2.1]"},
		{"n1", "2001:db8::1", "[IPv6:2001:db8::1]"},
	} {
		if got := greetingName(c.hostname, &net.TCPAddr{IP: net.ParseIP(c.address)}); got != c.want {
			t.Errorf("%s at %s: got %s", c.hostname, c.address, got)
		}
	}
}
