package receiver_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/swarm/ops/notify/receiver"
)

func TestParse_knowsTeamsAndGotify(t *testing.T) {
	const trigger = "/workflows/3f2a/triggers/manual/paths/invoke?api-version=1&sig=s3cret"
	for url, want := range map[string]string{
		"https://prod-15.uksouth.logic.azure.com:443" + trigger:                                          "teams",
		"https://a1.b2.environment.api.powerplatform.com:443/powerautomate/automations/direct" + trigger: "teams",

		"teams+https://proxy.example/ops":                  "teams",
		"https://push.example/message?token=s3cret":        "gotify",
		"https://example.com/gotify/message?a=1&token=s":   "gotify",
		"gotify+https://ntfy.example/message?token=s3cret": "gotify",
		"https://example.com/message":                      "webhook",
		"https://example.com/hook?next=/message?token=s":   "webhook",
	} {
		if kind, _, err := (receiver.Receiver{URL: url}).Parse(); kind != want {
			t.Errorf("%s: got %q, %v", url, kind, err)
		}
	}
	stored := receiver.Receiver{URL: "https://prod-15.uksouth.logic.azure.com" + trigger, IsHeartbeat: true}
	if kind, _, err := stored.Parse(); kind != "heartbeat" {
		t.Errorf("a heartbeat at a workflow: got %q, %v", kind, err)
	}
}

// bodyOf returns the body of the request for a text. url has %s in place of the server.
func bodyOf(t *testing.T, url, text string) string {
	t.Helper()
	bodies := make(chan []byte, 1)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		bodies <- body
	}))
	defer server.Close()
	to := receiver.Receiver{URL: fmt.Sprintf(url, server.URL)}
	if _, err := receiver.Send(t.Context(), to, receiver.Message{Title: "T", Text: text}); err != nil {
		t.Fatal(err)
	}
	return string(<-bodies)
}

func TestSend_givesGotifyAPlainMessage(t *testing.T) {
	const want = `{"extras":{"client::display":{"contentType":"text/plain"}},"message":"*a*","priority":5,"text":"*a*","title":"T"}`
	if got := bodyOf(t, "%s/message?token=x", "*a*"); got != want {
		t.Errorf("got %s", got)
	}
}

func TestSend_givesTeamsACardWithoutMarkup(t *testing.T) {
	const want = `{"attachments":[{"content":{"body":[` +
		`{"inlines":[{"text":"T","type":"TextRun"}],"spacing":"None","type":"RichTextBlock"},` +
		`{"inlines":[{"text":"[a](b)","type":"TextRun"}],"spacing":"Medium","type":"RichTextBlock"},` +
		`{"inlines":[{"text":"{{ DATE(c)}}","type":"TextRun"}],"spacing":"None","type":"RichTextBlock"}` +
		`],"type":"AdaptiveCard","version":"1.2"},"contentType":"application/vnd.microsoft.card.adaptive"}],` +
		`"text":"[a](b)\n{{DATE(c)}}","title":"T","type":"message"}`
	if got := bodyOf(t, "teams+%s/x", "[a](b)\n{{DATE(c)}}"); got != want {
		t.Errorf("got %s", got)
	}
}

func TestSend_cutsForDiscordBetweenParagraphs(t *testing.T) {
	paragraph := "Fault: " + strings.Repeat("z", 700) + "\nRun it."
	got := bodyOf(t, "discord+%s/api/webhooks/x", strings.Repeat(paragraph+"\n\n", 4)+"And 3 more: run skep doctor.")
	if strings.Count(got, "Fault") != 2 || !strings.Contains(got, `Run it.\n\nThere is more: run skep doctor.`) {
		t.Errorf("got %s", got)
	}
}

func TestSend_failsIfHealthchecksIgnoresAHeartbeat(t *testing.T) {
	for body, fails := range map[string]bool{"OK": false, "": false, "OK (not found)": true, "OK (rate limited)\n": true} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, body) }))
		_, err := receiver.Send(t.Context(), receiver.Receiver{URL: server.URL, IsHeartbeat: true}, receiver.Message{})
		server.Close()
		if (err != nil) != fails {
			t.Errorf("%q: got %v", body, err)
		}
	}
}

func TestSend_returnsThePauseThatAServerAsksFor(t *testing.T) {
	inAnHour := time.Now().Add(time.Hour).UTC().Format(http.TimeFormat)
	for header, want := range map[string]time.Duration{"600": 10 * time.Minute, inAnHour: time.Hour, "": 0, "-600": 0, "soon": 0} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Retry-After", header)
			w.WriteHeader(http.StatusTooManyRequests)
		}))
		_, err := receiver.Send(t.Context(), receiver.Receiver{URL: server.URL}, receiver.Message{})
		server.Close()
		status, ok := errors.AsType[*receiver.StatusError](err)
		if !ok || status.RetryAfter.Round(10*time.Minute) != want {
			t.Errorf("%q: got %#v", header, err)
		}
	}
}
