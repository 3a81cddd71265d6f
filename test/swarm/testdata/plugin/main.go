// Command plugin is a managed plugin of Docker Engine: a volume driver with directories, and a log driver that
// discards what it gets.
package main

import (
	"encoding/json"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"path"
)

func main() {
	l, err := net.Listen("unix", "/run/docker/plugins/plugin.sock")
	if err == nil {
		err = http.Serve(l, http.HandlerFunc(serve))
	}
	log.Fatal(err)
}

func serve(w http.ResponseWriter, r *http.Request) {
	var request struct{ Name, File string }
	_ = json.NewDecoder(r.Body).Decode(&request) // some requests have no body
	dir := path.Join("/data", request.Name)
	answer := map[string]any{"Mountpoint": dir, "Volume": map[string]string{"Name": request.Name, "Mountpoint": dir}}
	var err error
	switch r.URL.Path {
	case "/VolumeDriver.Create":
		err = os.MkdirAll(dir, 0o755)
	case "/VolumeDriver.Get":
		_, err = os.Stat(dir)
	case "/LogDriver.StartLogging":
		go discard(request.File)
	}
	if err != nil {
		answer["Err"] = err.Error()
	}
	_ = json.NewEncoder(w).Encode(answer) // fails only if the engine has gone
}

func discard(fifo string) {
	if f, err := os.Open(fifo); err == nil {
		_, _ = io.Copy(io.Discard, f)
		_ = f.Close()
	}
}
