// Command app is the program of the chaos test's containers.
//
//	app web                    serves HTTP on port 80
//	app ledger                 is like web, and keeps entries in a file
//	app check                  is the health check of web
//	app once NAME PROGRAM...   runs a program, and reports in the journal if NAME runs elsewhere at the same time
//	app job TASK               reports in the journal if that task has run before
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/skep/skep/test/postgres"
)

const (
	// journal is one directory for all machines. They share a kernel, so its locks hold across them.
	journal = "/journal/"
	timeout = 3 * time.Second
	// pageSize needs many packets of the largest size.
	pageSize = 64 << 10
)

func main() {
	var err error
	switch os.Args[1] {
	case "web":
		err = serve()
	case "ledger":
		err = serveLedger()
	case "check":
		err = fetch("127.0.0.1")
	case "once":
		err = runOnce(os.Args[2], os.Args[3:])
	case "job":
		err = runJob(os.Args[2])
	default:
		err = errors.New("unknown command")
	}
	if err != nil {
		log.Fatal(err)
	}
}

func serve() error {
	handle("GET /", func(*http.Request) (string, error) { return strings.Repeat("x", pageSize), nil })
	handle("GET /write/{n}", write)
	handle("GET /rows", func(*http.Request) (string, error) { return query("select n from numbers") })
	handle("GET /reach/{name}", reach)
	stopped, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	server := &http.Server{ReadHeaderTimeout: timeout}
	context.AfterFunc(stopped, func() { server.Close() })
	if err := server.ListenAndServe(); stopped.Err() == nil {
		return err
	}
	return nil
}

// serveLedger answers each entry with the time of its own start, in a form that sorts.
func serveLedger() error {
	started := time.Now().UTC().Format("2006-01-02T15:04:05.000")
	file, err := os.OpenFile("/data/entries", os.O_CREATE|os.O_WRONLY|os.O_APPEND|os.O_SYNC, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	handle("GET /append/{entry}", func(r *http.Request) (string, error) {
		_, err := fmt.Fprintln(file, r.PathValue("entry"))
		return started, err
	})
	handle("GET /entries", func(*http.Request) (string, error) {
		entries, err := os.ReadFile(file.Name())
		return string(entries), err
	})
	return serve()
}

func handle(pattern string, answer func(*http.Request) (string, error)) {
	http.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		text, err := answer(r)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
			return
		}
		fmt.Fprint(w, text)
	})
}

// write stores a number. It creates the table, so that a server with an empty volume would accept it too.
func write(r *http.Request) (string, error) {
	n, err := strconv.Atoi(r.PathValue("n"))
	if err != nil {
		return "", err
	}
	return query(fmt.Sprintf("create table if not exists numbers (n int); insert into numbers values (%d)", n))
}

func query(sql string) (string, error) {
	conn, err := net.DialTimeout("tcp", "db:5432", timeout)
	if err != nil {
		return "", err
	}
	session, err := postgres.Open(conn, timeout)
	if err != nil {
		return "", err
	}
	defer session.Close()
	values, err := session.Query(sql)
	return strings.Join(values, " "), err
}

// reach fetches a page from each address of a name, and returns the addresses.
func reach(r *http.Request) (string, error) {
	addresses, err := net.DefaultResolver.LookupHost(r.Context(), r.PathValue("name"))
	for _, address := range addresses {
		err = errors.Join(err, fetch(address))
	}
	return strings.Join(addresses, " "), err
}

func fetch(address string) error {
	client := http.Client{Timeout: timeout, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get("http://" + address + "/")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, err = io.CopyN(io.Discard, resp.Body, pageSize)
	return err
}

func runOnce(name string, program []string) error {
	// The program inherits this descriptor, and with it the lock.
	lock, err := syscall.Open(journal+name+".lock", syscall.O_CREAT|syscall.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	err = syscall.Flock(lock, syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return reportTwice(name)
	}
	if err != nil {
		return err
	}
	return syscall.Exec(program[0], program, os.Environ())
}

func runJob(task string) error {
	err := os.Mkdir(journal+task, 0o700)
	if errors.Is(err, os.ErrExist) {
		return reportTwice(task)
	}
	return err
}

func reportTwice(name string) error {
	err := os.WriteFile(journal+name+".twice", nil, 0o600)
	return errors.Join(err, fmt.Errorf("%s runs twice", name))
}
