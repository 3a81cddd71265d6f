package receiver_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/mail"
	"net/textproto"
	"strings"
	"testing"

	"github.com/skep/skep/internal/swarm/ops/notify/receiver"
)

func TestParse_knowsTheURLsThatServicesGiveOut(t *testing.T) {
	for url, want := range map[string]string{
		"https://hooks.slack.com/services/T0/B0/s3cret":               "slack",
		"https://discord.com/api/webhooks/1/s3cret":                   "discord",
		"https://ptb.discordapp.com/api/v10/webhooks/1/s3cret":        "discord",
		"https://api.telegram.org/bot1:s3cret/sendMessage?chat_id=-5": "telegram",
		"https://ntfy.sh/s3cret":                                      "ntfy",
		"ntfy+https://push.example/s3cret":                            "ntfy",
		"https://notslack.com/s3cret":                                 "webhook",
		"smtps://a@b.example:s3cret@b.example?from=a@b&to=c@d":        "mail",

		"https://app.slack.com/client/s3cret": "", "https://discord.com/channels/s3cret": "", "https://ntfy.sh/": "",
		"https://api.telegram.org/bot1:s3cret": "", "ntfy.sh/s3cret": "", "discord://s3cret@1": "", "smtp://a:s3cret/@b": "", "": "",
		"other+https://example.com/s3cret": "", "gotify+https://example.com": "", "teams+smtp://example.com/s3cret": "",
	} {
		kind, _, err := receiver.Receiver{URL: url}.Parse()
		if kind != want || want == "" && !strings.HasSuffix(err.Error(), receiver.Forms) || strings.Contains(fmt.Sprint(err), "s3cret") {
			t.Errorf("%s: got %q, %v", url, kind, err)
		}
		if _, _, err := (receiver.Receiver{URL: url, IsHeartbeat: true}).Parse(); (err == nil) != (want == "webhook") {
			t.Errorf("%s as a heartbeat: got %v", url, err)
		}
	}
}

func TestSend_keepsNamesAsText(t *testing.T) {
	requests := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		requests <- r.Header.Get("Title") + strings.NewReplacer(`\u003c`, "<", `\u003e`, ">", `\u0026`, "&").Replace(string(body))
	}))
	defer server.Close()
	send := func(url, text string) string {
		if _, err := receiver.Send(t.Context(), receiver.Receiver{URL: fmt.Sprintf(url, server.URL)}, receiver.Message{Title: "é", Text: text}); err != nil {
			t.Fatal(err)
		}
		return <-requests
	}
	for url, want := range map[string]string{
		"%s":                        "{\"text\":\"@everyone <!here> ```\",\"title\":\"é\"}",
		"ntfy+%s/topic":             "=?utf-8?b?w6k=?=@everyone <!here> ```",
		"slack+%s/services/x":       "{\"mrkdwn\":false,\"text\":\"é\\n\\n@everyone &lt;!here&gt; ```\",\"unfurl_links\":false}",
		"discord+%s/api/webhooks/x": "{\"allowed_mentions\":{\"parse\":[]},\"content\":\"```\\né\\n\\n@everyone <!here> '''\\n```\"}",

		"telegram+%s/botx/sendMessage?chat_id=5": "{\"chat_id\":\"5\",\"disable_web_page_preview\":true,\"text\":\"é\\n\\n＠everyone <!here> ```\"}",
	} {
		if got := send(url, "@everyone <!here> ```"); got != want {
			t.Errorf("%s:\ngot  %s\nwant %s", url, got, want)
		}
	}
	if n := strings.Count(send("discord+%s/api/webhooks/x", strings.Repeat("z", 3500)), "z"); n > 1985 {
		t.Errorf("Discord gets %d characters", n)
	}
}

// serve returns the address of a server that handles one connection.
func serve(t *testing.T, handle func(net.Conn)) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		if conn, err := l.Accept(); err == nil {
			defer conn.Close()
			handle(conn)
		}
	}()
	return l.Addr().String()
}

func TestSend_failsWithoutQuotingTheURL(t *testing.T) {
	for _, answer := range []string{
		"", "POST /s3cret HTTP/1.1\r\n\r\n", "HTTP/1.1 404 s3cret\r\n\r\ns3cret", "HTTP/1.1 200 OK\r\ns3cret\r\n\r\n",
		"HTTP/1.1 302 Found\r\nLocation: /s3cret\r\n\r\n", "HTTP/1.1 302 Found\r\nLocation: /s3cret%\r\n\r\n",
	} {
		address := serve(t, func(conn net.Conn) {
			if r, err := http.ReadRequest(bufio.NewReader(conn)); err == nil {
				_, _ = io.Copy(io.Discard, r.Body)
			}
			fmt.Fprint(conn, answer)
		})
		_, err := receiver.Send(t.Context(), receiver.Receiver{URL: "http://s3cret:s3cret@" + address + "/s3cret?s3cret"}, receiver.Message{})
		if err == nil || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%q: got %v", answer, err)
		}
	}
}

func TestSend_leavesAServerThatHangs(t *testing.T) {
	for _, scheme := range []string{"http", "smtp", "smtps"} {
		ctx, cancel := context.WithCancel(t.Context())
		address := serve(t, func(conn net.Conn) {
			cancel()
			_, _ = io.Copy(io.Discard, conn)
		})
		_, err := receiver.Send(ctx, receiver.Receiver{URL: scheme + "://" + address + "?from=a@b&to=c@d"}, receiver.Message{})
		if !strings.HasPrefix(fmt.Sprint(err), "no answer") {
			t.Errorf("%s: got %v", scheme, err)
		}
	}
}

// mailServer has no TLS.
func mailServer(t *testing.T, letters chan<- string) string {
	return serve(t, func(conn net.Conn) {
		client := textproto.NewConn(conn)
		for answer := "220 ready"; client.PrintfLine("%s", answer) == nil; {
			line, err := client.ReadLine()
			switch answer = "250-ok\r\n250 AUTH PLAIN CRAM-MD5"; {
			case err != nil, line == "QUIT":
				return
			case line == "DATA":
				_ = client.PrintfLine("354 go on")
				letter, _ := client.ReadDotBytes()
				letters <- string(letter)
			}
		}
	})
}

func TestSend_letsNoTitleAddAHeaderToMail(t *testing.T) {
	letters := make(chan string, 1)
	to := receiver.Receiver{URL: "smtp://" + mailServer(t, letters) + "?from=a@b&to=c+skep@d,e@f"}
	if _, err := receiver.Send(t.Context(), to, receiver.Message{Title: "x\r\nBcc: g@h", Text: "<b>"}); err != nil {
		t.Fatal(err)
	}
	letter, err := mail.ReadMessage(strings.NewReader(<-letters))
	if err != nil {
		t.Fatal(err)
	}
	if h := letter.Header; h.Get("Bcc") != "" || h.Get("To") != "<c+skep@d>, <e@f>" || !strings.HasPrefix(h.Get("Content-Type"), "text/plain") {
		t.Errorf("got %v", h)
	}
}

func TestSend_givesNoPasswordToAMailServerWithoutTLS(t *testing.T) {
	_, err := receiver.Send(t.Context(), receiver.Receiver{URL: "smtp://a:s3cret@" + mailServer(t, nil) + "?from=a@b&to=c@d"}, receiver.Message{})
	if !strings.Contains(fmt.Sprint(err), "does not support STARTTLS") {
		t.Errorf("got %v", err)
	}
}
