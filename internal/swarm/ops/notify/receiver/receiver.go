// Package receiver sends a message to a URL: as mail, to a chat, or to a webhook. URLs contain tokens, so its errors
// never quote one. A Queue decides which message a receiver gets next, and when. The package also has the types of the API.
package receiver

import (
	"context"
	"errors"
	"net/url"
	"regexp"
	"strings"
	"time"
)

// Path is the path of the receivers in the API. All routes at and below it are for admins.
const Path = "/skep/notify"

// MaxSendTime limits one call of Send. Each of its steps has a shorter limit.
const MaxSendTime = 15 * time.Minute

// Receiver is a destination of messages, as it is added and stored. It must never be part of a response.
type Receiver struct {
	URL string
	// IsHeartbeat means that the URL is only requested, and gets no text.
	IsHeartbeat bool `json:",omitempty"`
	// LastTest passes the result of a test from any manager to the leader, which is the only writer of queues.
	LastTest Test `json:",omitzero"`
}

// IsSame reports whether two receivers are the same destination.
func (r Receiver) IsSame(other Receiver) bool {
	return r.URL == other.URL && r.IsHeartbeat == other.IsHeartbeat
}

// Test is the result of a test message that a receiver has accepted, for at least one address if it is mail.
type Test struct {
	Time    time.Time
	Refused Refusals `json:",omitempty"`
}

// Message is plain text.
type Message struct {
	Title string `json:"title"`
	Text  string `json:"text"`
	// To limits a mail to some of the receiver's addresses. Empty means all.
	To []string `json:"to,omitempty"`
}

// Forms lists the URLs that Parse accepts.
const Forms = `  mail       smtp://USER:PASSWORD@HOST:587?from=ADDRESS&to=ADDRESS,ADDRESS
             (smtps:// for port 465)
  Slack      https://hooks.slack.com/services/...
  Discord    https://discord.com/api/webhooks/...
  Teams      https://HOST/.../workflows/ID/triggers/manual/paths/invoke?...,
             or teams+https://... for another URL
  Telegram   https://api.telegram.org/botTOKEN/sendMessage?chat_id=CHAT
  Gotify     https://HOST/message?token=TOKEN,
             or gotify+https://... for another URL
  ntfy       https://ntfy.sh/TOPIC,
             or ntfy+https://HOST/TOPIC for your own server
  webhook    any other http:// or https:// URL, which gets JSON;
             only this form can be a heartbeat`

var errForm = errors.New("write the URL in one of these forms, with %XX for special characters in a password:\n" + Forms)

// Parse returns the kind of a receiver, such as "mail", and the URL to connect to.
func (r Receiver) Parse() (kind string, to *url.URL, err error) {
	to, err = url.Parse(r.URL)
	if err != nil || to.Hostname() == "" {
		return "", nil, errForm
	}
	if isSMTP(to) && !r.IsHeartbeat {
		return "mail", to, nil
	}
	kind, scheme, hasPrefix := strings.Cut(to.Scheme, "+")
	if hasPrefix {
		to.Scheme = scheme
	} else {
		kind = chatOfHost(to.Hostname())
	}
	switch {
	case to.Scheme != "http" && to.Scheme != "https":
		return "", nil, errForm
	case kind == "" && r.IsHeartbeat:
		return "heartbeat", to, nil
	case kind == "":
		return kindOfRequest(to.RequestURI()), to, nil
	case r.IsHeartbeat || !takesMessagesAt(kind, to.RequestURI()):
		return "", nil, errForm
	}
	return kind, to, nil
}

// chatOfHost returns the chat that a host belongs to, or "".
func chatOfHost(host string) string {
	switch {
	case matches(host, `(^|\.)slack(-gov)?\.com$`):
		return "slack"
	case matches(host, `(^|\.)discord(app)?\.com$`):
		return "discord"
	case matches(host, `\.telegram\.org$|^t\.me$`):
		return "telegram"
	case matches(host, `^ntfy\.`):
		return "ntfy"
	}
	return ""
}

// kindOfRequest recognizes the chats that have no fixed host by their path and query. Users run Gotify themselves. The
// workflows of Teams have moved from logic.azure.com to api.powerplatform.com, and have other hosts in national clouds.
func kindOfRequest(uri string) string {
	switch {
	case matches(uri, `^[^?]*/workflows/[^/]+/triggers/manual/paths/invoke/?(\?|$)`):
		return "teams"
	case matches(uri, `^[^?]*/message\?(.*&)?token=.`):
		return "gotify"
	}
	return "webhook"
}

// takesMessagesAt reports whether a chat takes messages at a path and query. It is false for unknown chats.
func takesMessagesAt(chat, uri string) bool {
	switch chat {
	case "slack":
		return matches(uri, `^/(services|triggers)/.`)
	case "discord":
		return matches(uri, `^/api/(v\d+/)?webhooks/.`)
	case "telegram":
		return matches(uri, `^/bot.+/sendMessage\?.*chat_id=.`)
	case "ntfy", "gotify", "teams":
		return matches(uri, `^/[\w-]`)
	}
	return false
}

func matches(text, pattern string) bool { return regexp.MustCompile(pattern).MatchString(text) }

// Send makes one attempt to deliver a message. If a mail server takes it for only some addresses, Send returns the
// refusals of the others, and no error. If it refuses all addresses, the error is a Refusals.
func Send(ctx context.Context, r Receiver, m Message) (Refusals, error) {
	kind, to, err := r.Parse()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, MaxSendTime)
	defer cancel()
	if kind == "mail" {
		return sendMail(ctx, to, m)
	}
	return nil, sendHTTP(ctx, kind, to, m)
}
