// Package postgres is a minimal client of PostgreSQL for tests: the simple query protocol, without a password.
// Starting psql for each query would take the processor time that the engines need.
package postgres

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"time"
)

// Conn is a session of the user postgres.
type Conn struct {
	net.Conn
	in      *bufio.Reader
	timeout time.Duration
}

// Open starts a session on conn, or closes it. The timeout applies to this and to each query.
func Open(conn net.Conn, timeout time.Duration) (*Conn, error) {
	c := &Conn{conn, bufio.NewReader(conn), timeout}
	const version3 = "\x00\x03\x00\x00"
	if _, err := c.exchange("", version3+"user\x00postgres\x00\x00"); err != nil {
		_ = c.Close() // the first error counts
		return nil, err
	}
	return c, nil
}

// Query runs a statement, and returns the values of its only column. If it succeeds, it was committed.
func (c *Conn) Query(sql string) ([]string, error) { return c.exchange("Q", sql+"\x00") }

// exchange sends a message, and reads until the server is ready for the next one.
func (c *Conn) exchange(kind, body string) (values []string, err error) {
	if err := c.SetDeadline(time.Now().Add(c.timeout)); err != nil {
		return nil, err
	}
	const lengthSize = 4 // a message's length includes this field
	message := binary.BigEndian.AppendUint32([]byte(kind), uint32(lengthSize+len(body)))
	if _, err := c.Write(append(message, body...)); err != nil {
		return nil, err
	}
	for {
		var header struct {
			Kind   byte
			Length uint32
		}
		if err := binary.Read(c.in, binary.BigEndian, &header); err != nil {
			return nil, err
		}
		payload := make([]byte, header.Length-lengthSize)
		if _, err := io.ReadFull(c.in, payload); err != nil {
			return nil, err
		}
		switch header.Kind {
		case 'D': // a row: the number of columns, the length of the first, and its text
			values = append(values, string(payload[2+lengthSize:]))
		case 'E':
			return nil, fmt.Errorf("PostgreSQL reports %q", payload)
		case 'Z':
			return values, nil
		}
	}
}
