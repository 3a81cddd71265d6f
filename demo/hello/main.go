// Command hello is the program in the images of the demo and of the benchmarks. It serves a greeting over HTTP. If
// $GUESTBOOK names a file, it serves that file instead, and appends the body of each POST to it.
package main

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
)

const maxEntrySize = 1000

func main() {
	if path := os.Getenv("GUESTBOOK"); path != "" {
		serveGuestbook(path)
	} else {
		host, _ := os.Hostname()
		http.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "hello from container", host) })
	}
	go func() { log.Fatal(http.ListenAndServe(":80", nil)) }()
	log.Println("serving on port 80")
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM, syscall.SIGINT)
	<-stop
}

// serveGuestbook registers the handlers of the guestbook. Its file stays open until the program ends.
func serveGuestbook(path string) {
	book, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND|os.O_SYNC, 0o644)
	if err != nil {
		log.Fatal(err)
	}
	http.HandleFunc("GET /", func(w http.ResponseWriter, r *http.Request) { http.ServeFile(w, r, path) })
	http.HandleFunc("POST /", func(w http.ResponseWriter, r *http.Request) {
		entry, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxEntrySize))
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		if _, err := book.Write(append(entry, '\n')); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
}
