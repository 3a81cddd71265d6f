// Command web is the site of the shop.
//
//	PUT /orders/N   stores a file, and then a row
//	GET /orders     lists the rows, and fails if one lacks its file
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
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
	uploads = "/uploads/"
	timeout = 30 * time.Second
)

func main() {
	db := findDatabase()
	handle("PUT /orders/{n}", db.store)
	handle("GET /orders", db.list)
	server := &http.Server{ReadHeaderTimeout: timeout}
	go func() { log.Fatal(server.ListenAndServe()) }()
	stopped := make(chan os.Signal, 1)
	signal.Notify(stopped, syscall.SIGTERM)
	<-stopped
}

func handle(pattern string, answer func(*http.Request) ([]string, error)) {
	http.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		words, err := answer(r)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		fmt.Fprint(w, strings.Join(words, " "))
	})
}

// database is the address of the service db.
type database string

// findDatabase resolves the name once, so that the site goes on while skep, the name server, is dead.
func findDatabase() database {
	for ; ; time.Sleep(100 * time.Millisecond) {
		if address, err := net.ResolveTCPAddr("tcp4", "db:5432"); err == nil {
			return database(address.String())
		}
	}
}

func (db database) store(r *http.Request) ([]string, error) {
	n := r.PathValue("n")
	if _, err := strconv.Atoi(n); err != nil {
		return nil, err
	}
	file, err := os.Create(uploads + n)
	if err != nil {
		return nil, err
	}
	_, err = file.Write(content(n))
	if err := errors.Join(err, file.Sync(), file.Close()); err != nil {
		return nil, err
	}
	return db.query(r.Context(), "insert into orders values ("+n+")")
}

func (db database) list(r *http.Request) ([]string, error) {
	rows, err := db.query(r.Context(), "select n from orders")
	for _, n := range rows {
		if got, err := os.ReadFile(uploads + n); !bytes.Equal(got, content(n)) {
			return nil, errors.Join(fmt.Errorf("the file of order %s is missing or damaged", n), err)
		}
	}
	return rows, err
}

// content returns the 8 KiB of an order's file.
func content(n string) []byte { return bytes.Repeat(fmt.Appendf(nil, "%8s", n), 1024) }

func (db database) query(ctx context.Context, sql string) ([]string, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", string(db))
	if err != nil {
		return nil, err
	}
	session, err := postgres.Open(conn, timeout)
	if err != nil {
		return nil, err
	}
	defer session.Close()
	return session.Query(sql)
}
