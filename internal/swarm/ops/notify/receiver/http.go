package receiver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/skep/skep/internal/lib/words"
)

const (
	// webhookTimeout is long, because a server that answers late has usually shown the message, and would show it again.
	webhookTimeout = 2 * time.Minute
	// heartbeatTimeout is short, because a heartbeat that hangs holds up the next one.
	heartbeatTimeout = 10 * time.Second
)

// StatusError is an HTTP response that reports a failure.
type StatusError struct {
	Code int
	// RetryAfter is the pause that the server asks for, or 0.
	RetryAfter time.Duration
}

func (e *StatusError) Error() string {
	return fmt.Sprintf("the server answers %d %s", e.Code, http.StatusText(e.Code))
}

func sendHTTP(ctx context.Context, kind string, to *url.URL, m Message) error {
	timeout := webhookTimeout
	if kind == "heartbeat" {
		timeout = heartbeatTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	method, header, body := encode(kind, to, m)
	request, err := http.NewRequestWithContext(ctx, method, to.String(), bytes.NewReader(body))
	if err != nil {
		return errForm
	}
	request.Header = header
	request.Close = true
	// A redirect would turn the POST into a GET, which succeeds and delivers nothing.
	client := http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	response, err := client.Do(request)
	if err != nil && ctx.Err() != nil {
		return noAnswer(timeout)
	}
	if err != nil {
		// The outer error has the URL, and the inner one may quote a server that repeats it. So may the response's body.
		cause, _, _ := strings.Cut(errors.Unwrap(err).Error(), `"`)
		return errors.New(strings.ReplaceAll(cause, to.Hostname(), "HOST")) // some services have the token there
	}
	defer response.Body.Close()
	if response.StatusCode >= http.StatusMultipleChoices {
		return &StatusError{Code: response.StatusCode, RetryAfter: retryAfter(response.Header)}
	}
	if kind == "heartbeat" {
		return checkHeartbeat(response.Body)
	}
	return nil
}

func noAnswer(timeout time.Duration) error {
	return errors.New("no answer within " + words.Duration(timeout))
}

// retryAfter returns the value of the header Retry-After, which has seconds or a date. It is 0 without a valid one.
func retryAfter(header http.Header) time.Duration {
	value := header.Get("Retry-After")
	seconds, err := strconv.ParseUint(value, 10, 32)
	if err == nil {
		return time.Duration(seconds) * time.Second
	}
	date, err := http.ParseTime(value)
	if err != nil {
		return 0
	}
	return max(0, time.Until(date))
}

// checkHeartbeat finds the failures that Healthchecks reports with the status 200.
func checkHeartbeat(body io.Reader) error {
	start, err := io.ReadAll(io.LimitReader(body, 64))
	if err != nil {
		return errors.New("the server's answer is incomplete")
	}
	switch strings.TrimSpace(string(start)) {
	case "OK (not found)":
		return errors.New("the server has no check with this URL")
	case "OK (rate limited)":
		return errors.New("the server ignores the request, because it gets too many")
	}
	return nil
}
