// Package receiver sends a message to a URL: as mail, to a chat, or to a webhook. URLs contain tokens, so its errors
// never quote one. It also has the types of the API.
package receiver

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"mime"
	"net"
	"net/http"
	"net/textproto"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/wneessen/go-mail"

	"github.com/skep/skep/internal/lib/words"
)

// Path is the path of the receivers in the API. All routes at and below it are for admins.
const Path = "/skep/notify"

// Timeout limits one attempt to send a message.
const Timeout = 10 * time.Second

// Receiver is a destination of messages, as it is added and stored. It must never be part of a response.
type Receiver struct {
	URL string
	// IsHeartbeat means that the URL is only requested, and gets no text.
	IsHeartbeat bool `json:",omitempty"`
}

// Queue has the messages that a receiver has yet to get. It is all that the API shows of a receiver.
type Queue struct {
	Name    string
	Waiting []Message `json:",omitempty"`
	Error   string    `json:",omitempty"` // of the last attempt
}

// Record takes the result of an attempt to send the first message, or a heartbeat.
func (q *Queue) Record(err error) {
	if err != nil {
		q.Error = words.Shorten(words.Printable(err.Error()), 200)
		return
	}
	q.Error, q.Waiting = "", q.Waiting[min(1, len(q.Waiting)):]
}

// Message is plain text, and as JSON the body of a webhook's request.
type Message struct {
	Title string `json:"title"`
	Text  string `json:"text"`
}

// Forms lists the URLs that Parse accepts.
const Forms = `  mail       smtp://USER:PASSWORD@HOST:587?from=ADDRESS&to=ADDRESS,ADDRESS (smtps:// for port 465)
  Slack      https://hooks.slack.com/services/...
  Discord    https://discord.com/api/webhooks/...
  Telegram   https://api.telegram.org/botTOKEN/sendMessage?chat_id=CHAT
  ntfy       https://ntfy.sh/TOPIC, or ntfy+https://HOST/TOPIC for your own server
  webhook    any other http:// or https:// URL, which gets JSON; only this form can be a heartbeat`

var errForm = errors.New("write the URL in one of these forms, with %XX for special characters in a password:\n" + Forms)

// chats has the hosts of each service, and the paths and queries at which it takes messages.
var chats = map[string]struct{ host, request *regexp.Regexp }{
	"slack":    {regexp.MustCompile(`(^|\.)slack(-gov)?\.com$`), regexp.MustCompile(`^/(services|triggers)/.`)},
	"discord":  {regexp.MustCompile(`(^|\.)discord(app)?\.com$`), regexp.MustCompile(`^/api/(v\d+/)?webhooks/.`)},
	"telegram": {regexp.MustCompile(`\.telegram\.org$|^t\.me$`), regexp.MustCompile(`^/bot.+/sendMessage\?.*chat_id=.`)},
	"ntfy":     {regexp.MustCompile(`^ntfy\.`), regexp.MustCompile(`^/[\w-]`)},
}

// Parse returns the kind of a receiver, such as "mail", and the URL to connect to.
func (r Receiver) Parse() (kind string, to *url.URL, err error) {
	to, err = url.Parse(r.URL)
	if err != nil || to.Hostname() == "" {
		return "", nil, errForm
	}
	kind = "webhook"
	for name, chat := range chats {
		if scheme, ok := strings.CutPrefix(to.Scheme, name+"+"); ok || chat.host.MatchString(to.Hostname()) {
			kind, to.Scheme = name, scheme
		}
	}
	chat, isChat := chats[kind]
	isHTTP := to.Scheme == "http" || to.Scheme == "https"
	switch {
	case r.IsHeartbeat && isHTTP && !isChat:
		kind = "heartbeat"
	case !r.IsHeartbeat && (to.Scheme == "smtp" || to.Scheme == "smtps"):
		kind = "mail"
	case r.IsHeartbeat, !isHTTP, isChat && !chat.request.MatchString(to.RequestURI()):
		return "", nil, errForm
	}
	return kind, to, nil
}

// Send makes one attempt to deliver a message.
func Send(ctx context.Context, r Receiver, m Message) error {
	kind, to, err := r.Parse()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	if kind == "mail" {
		err = sendMail(ctx, to, m)
	} else {
		err = sendHTTP(ctx, kind, to, m)
	}
	if err != nil && ctx.Err() != nil {
		return errors.New("no answer within " + Timeout.String())
	}
	return err
}

// maxDiscord leaves room for a code block within Discord's 2,000 characters.
const maxDiscord = 1980

func sendHTTP(ctx context.Context, kind string, to *url.URL, m Message) error {
	method, header, body := encode(kind, to, m)
	request, err := http.NewRequestWithContext(ctx, method, to.String(), bytes.NewReader(body))
	if err != nil {
		return errForm
	}
	request.Header, request.Close = header, true
	// A redirect would turn the POST into a GET, which succeeds and delivers nothing.
	client := http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	response, err := client.Do(request)
	if err != nil {
		// The outer error has the URL, and the inner one may quote a server that repeats it. So may the response's body.
		cause, _, _ := strings.Cut(errors.Unwrap(err).Error(), `"`)
		return errors.New(strings.ReplaceAll(cause, to.Hostname(), "HOST")) // some services have the token there
	}
	defer response.Body.Close()
	if code := response.StatusCode; code >= http.StatusMultipleChoices {
		return fmt.Errorf("the server answers %d %s", code, http.StatusText(code))
	}
	return nil
}

// encode returns the request for a message. No name in it can become markup or mention anybody.
func encode(kind string, to *url.URL, m Message) (method string, header http.Header, body []byte) {
	type object = map[string]any
	var value any = m
	switch text := m.Title + "\n\n" + m.Text; kind {
	case "heartbeat":
		return http.MethodGet, http.Header{}, nil
	case "ntfy":
		return http.MethodPost, http.Header{"Title": {mime.BEncoding.Encode("utf-8", m.Title)}}, []byte(m.Text)
	case "slack":
		text = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;").Replace(text)
		value = object{"text": text, "mrkdwn": false, "unfurl_links": false}
	case "discord":
		text = words.Shorten(strings.ReplaceAll(text, "`", "'"), maxDiscord)
		value = object{"content": "```\n" + text + "\n```", "allowed_mentions": object{"parse": []string{}}}
	case "telegram": // it finds mentions even in plain text
		text = strings.ReplaceAll(text, "@", "＠")
		value = object{"chat_id": to.Query().Get("chat_id"), "text": text, "disable_web_page_preview": true}
	}
	body, _ = json.Marshal(value) // cannot fail for these types
	return http.MethodPost, http.Header{"Content-Type": {"application/json"}}, body
}

func sendMail(ctx context.Context, server *url.URL, m Message) error {
	query, err := url.ParseQuery(strings.ReplaceAll(server.RawQuery, "+", "%2B")) // as in ops+skep@example.com
	recipients := strings.Split(strings.Join(query["to"], ","), ",")
	letter := mail.NewMsg()
	if cmp.Or(err, letter.From(query.Get("from")), letter.To(recipients...)) != nil || len(server.Path) > 1 {
		return errForm
	}
	letter.Subject(m.Title)
	letter.SetBodyString(mail.TypeTextPlain, m.Text)

	client, err := mail.NewClient(server.Hostname(), mailOptions(ctx, server)...)
	if err == nil {
		err = client.DialAndSendWithContext(ctx, letter)
	}
	if letter.IsDelivered() { // even if the server has not said goodbye
		return nil
	}
	if refusal, ok := errors.AsType[*textproto.Error](err); ok { // its text may quote the login
		return fmt.Errorf("the server refuses the connection or the login with the code %d", refusal.Code)
	}
	return err
}

// mailOptions returns the options of a client whose connection is closed when ctx is done.
func mailOptions(ctx context.Context, server *url.URL) []mail.Option {
	dial, port, withLogin := new(net.Dialer).DialContext, "587", mail.TLSMandatory
	if server.Scheme == "smtps" { // it has TLS without STARTTLS
		dial, port, withLogin = new(tls.Dialer).DialContext, "465", mail.TLSOpportunistic
	}
	connect := mail.WithDialContextFunc(func(context.Context, string, string) (net.Conn, error) {
		conn, err := dial(ctx, "tcp", net.JoinHostPort(server.Hostname(), cmp.Or(server.Port(), port)))
		if err == nil {
			context.AfterFunc(ctx, func() { _ = conn.Close() })
		}
		return conn, err
	})
	if password, ok := server.User.Password(); ok {
		user, auth := mail.WithUsername(server.User.Username()), mail.WithSMTPAuth(mail.SMTPAuthAutoDiscover)
		return []mail.Option{connect, mail.WithTLSPolicy(withLogin), auth, user, mail.WithPassword(password)}
	}
	// As between mail servers: where plain text would do, so does the certificate that a relay has signed itself.
	return []mail.Option{connect, mail.WithTLSPolicy(mail.TLSOpportunistic), mail.WithTLSConfig(&tls.Config{InsecureSkipVerify: true})}
}
