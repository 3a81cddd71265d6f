package receiver

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/textproto"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/wneessen/go-mail"
	"github.com/wneessen/go-mail/smtp"

	"github.com/skep/skep/internal/lib/words"
)

const (
	// connectTimeout limits the connection, with the handshake of smtps.
	connectTimeout = 15 * time.Second
	// replyTimeout limits the wait for the greeting, the login, and each command before the text.
	replyTimeout = time.Minute
	// confirmTimeout limits the wait for the reply to the text. The server may deliver the mail meanwhile, so giving up
	// early causes duplicates (RFC 5321, section 4.5.3.2.6).
	confirmTimeout = 10 * time.Minute
	// quitTimeout limits the wait for the reply to QUIT, which changes nothing.
	quitTimeout = time.Second
)

// codeClosing is the reply of a server that ends the session. It is not about the command that it answers.
const codeClosing = 421

// ErrRejected means that a mail server has read a message, and will never take it. It may take other messages.
var ErrRejected = errors.New("the server rejects the message")

// Refusal records that a mail has not reached one address.
type Refusal struct {
	Address string
	Reason  string
	// IsTemporary means that the same mail may be accepted later, as with greylisting.
	IsTemporary bool `json:",omitempty"`
	// Retry schedules the deferred messages of the address. Only a Queue sets it.
	Retry Retry `json:",omitzero"`
}

// Refusals has at most one Refusal for each address.
type Refusals []Refusal

func (all Refusals) Error() string {
	var parts []string
	for _, r := range all {
		parts = append(parts, r.Address+": "+r.Reason)
	}
	return "no mail reaches " + strings.Join(parts, "; ")
}

// find returns the refusal of an address, or zero.
func (all Refusals) find(address string) (Refusal, bool) {
	for _, r := range all {
		if r.Address == address {
			return r, true
		}
	}
	return Refusal{}, false
}

// addresses returns the recipients of a receiver of mail, and nil for other receivers.
func (r Receiver) addresses() []string {
	server, err := url.Parse(r.URL)
	if err != nil || !isSMTP(server) {
		return nil
	}
	l, err := newLetter(server, Message{})
	if err != nil {
		return nil
	}
	return l.to
}

func isSMTP(u *url.URL) bool { return u.Scheme == "smtp" || u.Scheme == "smtps" }

// letter is a mail with its envelope. The addresses have no angle brackets.
type letter struct {
	from    string
	to      []string
	content *mail.Msg
}

func newLetter(server *url.URL, m Message) (letter, error) {
	query, err := url.ParseQuery(strings.ReplaceAll(server.RawQuery, "+", "%2B")) // as in ops+skep@example.com
	if err != nil || len(server.Path) > 1 {
		return letter{}, errForm
	}
	content := mail.NewMsg()
	content.Subject(m.Title)
	content.SetBodyString(mail.TypeTextPlain, m.Text)
	if err := content.From(query.Get("from")); err != nil {
		return letter{}, errForm
	}
	if err := content.To(strings.Split(strings.Join(query["to"], ","), ",")...); err != nil {
		return letter{}, errForm
	}
	from, err := content.GetSender(false)
	if err != nil {
		return letter{}, errForm
	}
	recipients, err := content.GetRecipients()
	if err != nil {
		return letter{}, errForm
	}
	l := letter{from: strings.Trim(from, "<>"), content: content}
	for _, recipient := range recipients {
		address := strings.Trim(recipient, "<>")
		isWanted := len(m.To) == 0 || slices.Contains(m.To, address)
		if isWanted && !slices.Contains(l.to, address) {
			l.to = append(l.to, address)
		}
	}
	return l, nil
}

func sendMail(ctx context.Context, server *url.URL, m Message) (Refusals, error) {
	l, err := newLetter(server, m)
	if err != nil {
		return nil, err
	}
	conn, err := dialMail(ctx, server)
	if err != nil {
		return nil, err
	}
	s := &mailSession{server: server, conn: conn}
	return s.run(ctx, l)
}

func dialMail(ctx context.Context, server *url.URL) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	dial := new(net.Dialer).DialContext
	port := "587"
	if server.Scheme == "smtps" {
		dial = new(tls.Dialer).DialContext
		port = "465"
	}
	conn, err := dial(ctx, "tcp", net.JoinHostPort(server.Hostname(), cmp.Or(server.Port(), port)))
	if err != nil && ctx.Err() != nil {
		return nil, noAnswer(connectTimeout)
	}
	return conn, err
}

// mailSession sends one mail over a connection. It gives the commands after the login itself, because go-mail abandons
// a mail if one address is refused, and has one timeout for all steps.
type mailSession struct {
	server  *url.URL
	conn    net.Conn
	client  *smtp.Client
	timeout time.Duration // of the current step
}

// run sends the letter and closes the connection. Its results are those of Send.
func (s *mailSession) run(ctx context.Context, l letter) (Refusals, error) {
	defer s.conn.Close()
	stop := context.AfterFunc(ctx, func() { _ = s.conn.Close() })
	defer stop()
	refused, err := s.deliver(ctx, l)
	switch {
	case err == nil:
		return refused, nil
	case ctx.Err() != nil, errors.Is(err, os.ErrDeadlineExceeded):
		return nil, noAnswer(s.timeout)
	}
	if reply, ok := errors.AsType[*textproto.Error](err); ok {
		return nil, errors.New("the server answers " + s.quote(reply))
	}
	return nil, err
}

func (s *mailSession) deliver(ctx context.Context, l letter) (Refusals, error) {
	if err := s.logIn(ctx); err != nil {
		return nil, err
	}
	s.beginStep(replyTimeout)
	if err := s.client.Mail("<" + l.from + ">"); err != nil {
		return nil, err
	}
	refused, err := s.offerRecipients(l.to)
	if err != nil {
		return nil, err
	}
	if len(refused) == len(l.to) {
		s.quit()
		return nil, refused
	}
	if err := s.sendText(l.content); err != nil {
		return nil, err
	}
	s.quit()
	return refused, nil
}

func (s *mailSession) beginStep(timeout time.Duration) {
	s.timeout = timeout
	_ = s.conn.SetDeadline(time.Now().Add(timeout)) // if the connection is closed, the step fails too
}

// logIn greets the server, starts TLS, and logs in if the URL has a password.
func (s *mailSession) logIn(ctx context.Context) error {
	s.beginStep(replyTimeout)
	hostname, _ := os.Hostname() // without one, the greeting has the address
	options := append(securityOptions(s.server),
		mail.WithHELO(greetingName(hostname, s.conn.LocalAddr())),
		mail.WithTimeout(replyTimeout),
		mail.WithDialContextFunc(func(context.Context, string, string) (net.Conn, error) { return s.conn, nil }),
	)
	dialer, err := mail.NewClient(s.server.Hostname(), options...)
	if err != nil {
		return err
	}
	s.client, err = dialer.DialToSMTPClientWithContext(ctx)
	if reply, ok := errors.AsType[*textproto.Error](err); ok { // its text may quote the login, also encoded
		return fmt.Errorf("the server refuses the connection or the login with the code %d", reply.Code)
	}
	return err
}

// securityOptions returns the options for TLS and the login.
func securityOptions(server *url.URL) []mail.Option {
	password, hasPassword := server.User.Password()
	if !hasPassword {
		// As between mail servers: where plain text would do, so does the certificate that a relay has signed itself.
		return []mail.Option{mail.WithTLSPolicy(mail.TLSOpportunistic), mail.WithTLSConfig(&tls.Config{InsecureSkipVerify: true})}
	}
	policy := mail.TLSMandatory
	if server.Scheme == "smtps" { // it has TLS without STARTTLS
		policy = mail.TLSOpportunistic
	}
	return []mail.Option{
		mail.WithTLSPolicy(policy),
		mail.WithUsername(server.User.Username()),
		mail.WithPassword(password),
		// Some servers offer CRAM-MD5 or NTLM, and cannot verify them. TLS protects these two.
		mail.WithOpportunisticSMTPAuth(mail.SMTPAuthPlain, mail.SMTPAuthLogin),
	}
}

// greetingName returns the name for EHLO. Strict servers want a full host name, or else an address literal.
func greetingName(hostname string, local net.Addr) string {
	if strings.Contains(hostname, ".") && !strings.HasPrefix(hostname, "localhost.") {
		return hostname
	}
	endpoint, err := netip.ParseAddrPort(local.String())
	if err != nil {
		return "[127.0.0.1]"
	}
	address := endpoint.Addr().Unmap().WithZone("")
	if address.Is6() {
		return "[IPv6:" + address.String() + "]"
	}
	return "[" + address.String() + "]"
}

// offerRecipients names each address to the server, and returns those that it refuses.
func (s *mailSession) offerRecipients(addresses []string) (Refusals, error) {
	var refused Refusals
	for _, address := range addresses {
		s.beginStep(replyTimeout)
		err := s.client.Rcpt("<" + address + ">")
		if err == nil {
			continue
		}
		reply, ok := errors.AsType[*textproto.Error](err)
		if !ok || reply.Code == codeClosing {
			return nil, err
		}
		refused = append(refused, Refusal{Address: address, Reason: "the server answers " + s.quote(reply), IsTemporary: !isPermanent(reply)})
	}
	return refused, nil
}

func (s *mailSession) sendText(content *mail.Msg) error {
	s.beginStep(replyTimeout)
	text, err := s.client.Data()
	if err != nil {
		return err
	}
	s.beginStep(confirmTimeout)
	if _, err := content.WriteTo(text); err != nil {
		return err
	}
	err = text.Close()
	if reply, ok := errors.AsType[*textproto.Error](err); ok && isPermanent(reply) {
		return fmt.Errorf("%w with %s", ErrRejected, s.quote(reply))
	}
	return err
}

func (s *mailSession) quit() {
	s.beginStep(quitTimeout)
	_ = s.client.Quit() // the outcome is known already
}

func isPermanent(reply *textproto.Error) bool { return reply.Code >= 500 }

// quote returns a reply as one short line, without the user and the password.
func (s *mailSession) quote(reply *textproto.Error) string {
	text := reply.Msg
	password, _ := s.server.User.Password()
	for _, secret := range []string{password, s.server.User.Username()} {
		if secret != "" {
			text = strings.ReplaceAll(text, secret, "LOGIN")
		}
	}
	text = words.Shorten(words.Printable(text), 120)
	return fmt.Sprint(reply.Code, " ", strings.TrimRight(text, ". "))
}
