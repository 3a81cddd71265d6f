package skepclient

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
)

// open sends a request that may take any time, on a connection of its own with heartbeats. All streams begin here.
func (c *Client) open(ctx context.Context, r request) (response, error) {
	return c.send(ctx, c.lasting, r)
}

// upgrade opens a stream of bytes in both directions, which outlives ctx. The caller writes to conn and closes it, but
// reads from received, which begins with the bytes that have arrived together with the response.
func (c *Client) upgrade(ctx context.Context, r request) (conn net.Conn, received *bufio.Reader, _ error) {
	trace := &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) {
		if patient, ok := got.Conn.(patientConn); ok {
			conn = patient.Conn
		}
	}}
	r.header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"tcp"}}
	resp, err := c.open(httptrace.WithClientTrace(ctx, trace), r)
	return conn, bufio.NewReader(resp), err
}

// Lines is a stream with a JSON value on each line. It ends with the context of its request, or with Close.
type Lines[T any] struct {
	io.Closer
	lines *bufio.Reader
}

// linesOf takes the results of open.
func linesOf[T any](resp response, err error) (*Lines[T], error) {
	if err != nil {
		return nil, err
	}
	return &Lines[T]{resp, bufio.NewReader(resp)}, nil
}

// Next waits for the next value. It returns io.EOF at the end of a complete stream.
func (l *Lines[T]) Next() (value T, _ error) {
	line, err := l.lines.ReadBytes('\n')
	if err == nil || errors.Is(err, io.EOF) && len(line) > 0 {
		err = json.Unmarshal(line, &value)
	}
	return value, err
}

// IsIdle reports whether Next has returned all that has arrived.
func (l *Lines[T]) IsIdle() bool { return l.lines.Buffered() == 0 }
