package network

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"time"

	"github.com/skep/skep/bench/figures"
)

// The first byte of a connection selects the server's behaviour.
const (
	echo  = 'e' // echo everything, including this byte
	drain = 'd' // discard everything, and send the number of bytes at the end
)

const (
	pingSize = 64
	warmUp   = 200 // pings before the measurement
	block    = 128 << 10
	// maxConnects is lower than the number of ports for one destination, even if several
	// rounds take place within the minute in which each port stays in use.
	maxConnects = 3000
)

// Serve is a helper that runs the server until the process is killed.
func Serve(args []string) error {
	l, err := net.Listen("tcp", args[0])
	if err != nil {
		return err
	}
	os.Stdout.WriteString("serving\n")
	for {
		conn, err := l.Accept()
		if err != nil {
			return err
		}
		go answer(conn)
	}
}

func answer(conn net.Conn) {
	defer conn.Close()
	buffer := make([]byte, 4096)
	n, err := conn.Read(buffer)
	if err == nil && buffer[0] == drain {
		buffer = make([]byte, block)
		for all := uint64(n); ; all += uint64(n) {
			if n, err = conn.Read(buffer); err != nil {
				_ = binary.Write(conn, binary.BigEndian, all)
				return
			}
		}
	}
	for err == nil {
		if _, err = conn.Write(buffer[:n]); err == nil {
			n, err = conn.Read(buffer)
		}
	}
}

// sample is one measurement of one path.
type sample struct {
	Bits     float64       // per second
	P50, P99 time.Duration // round-trip time
	Connects float64       // per second, each with a round trip of one byte
}

// Load is a helper that measures the path to an address and prints a sample.
func Load(args []string) error {
	long, err := time.ParseDuration(args[1])
	if err != nil {
		return err
	}
	var s sample
	for _, measure := range []func(*sample, string, time.Duration) error{(*sample).ping, (*sample).connect, (*sample).stream} {
		if err := measure(&s, args[0], long); err != nil {
			return err
		}
	}
	return json.NewEncoder(os.Stdout).Encode(s)
}

func dial(address string, long time.Duration) (net.Conn, error) {
	conn, err := net.DialTimeout("tcp", address, 5*time.Second)
	if err == nil {
		err = conn.SetDeadline(time.Now().Add(2*long + 10*time.Second))
	}
	return conn, err
}

func (s *sample) ping(address string, long time.Duration) error {
	conn, err := dial(address, long)
	if err != nil {
		return err
	}
	defer conn.Close()
	message := make([]byte, pingSize)
	message[0] = echo
	var took []time.Duration
	for i, end := 0, time.Now().Add(long); i < 2*warmUp || time.Now().Before(end); i++ {
		began := time.Now()
		if _, err := conn.Write(message); err != nil {
			return err
		}
		if _, err := io.ReadFull(conn, message); err != nil {
			return err
		}
		if i >= warmUp {
			took = append(took, time.Since(began))
		}
	}
	s.P50, s.P99 = figures.Median(took), figures.Quantile(took, 0.99)
	return nil
}

func (s *sample) connect(address string, long time.Duration) error {
	began, n := time.Now(), 0
	for ; n < maxConnects && time.Since(began) < long; n++ {
		conn, err := dial(address, long)
		if err != nil {
			return err
		}
		one := []byte{echo}
		_, err = conn.Write(one)
		if err == nil {
			_, err = io.ReadFull(conn, one)
		}
		if err := errors.Join(err, conn.Close()); err != nil {
			return err
		}
	}
	s.Connects = float64(n) / time.Since(began).Seconds()
	return nil
}

func (s *sample) stream(address string, long time.Duration) error {
	conn, err := dial(address, long)
	if err != nil {
		return err
	}
	defer conn.Close()
	data := make([]byte, block)
	data[0] = drain
	began := time.Now()
	for time.Since(began) < long {
		if _, err := conn.Write(data); err != nil {
			return err
		}
	}
	if err := conn.(*net.TCPConn).CloseWrite(); err != nil {
		return err
	}
	var arrived uint64
	if err := binary.Read(conn, binary.BigEndian, &arrived); err != nil {
		return err
	}
	s.Bits = 8 * float64(arrived) / time.Since(began).Seconds()
	return nil
}
