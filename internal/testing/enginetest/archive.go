package enginetest

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/gorilla/mux"
)

// archive is the format in which these engines save and load images, instead of a tar file.
type archive struct{ Images []Image }

// archiveRoutes serves the requests that save, load, build and push images.
func (e *Engine) archiveRoutes() *mux.Router {
	r := mux.NewRouter()
	add := func(method, path string, h http.HandlerFunc) { r.Methods(method).Path(path).HandlerFunc(h) }
	add("GET", "/images/get", func(w http.ResponseWriter, r *http.Request) { e.save(w, r.URL.Query()["names"]...) })
	add("GET", "/images/{name:.*}/get", func(w http.ResponseWriter, r *http.Request) { e.save(w, mux.Vars(r)["name"]) })
	add("POST", "/images/load", e.load)
	r.Methods("POST").Path("/images/create").Queries("fromSrc", "{any:.*}").HandlerFunc(e.importImage)
	add("POST", "/images/{name:.*}/push", func(w http.ResponseWriter, r *http.Request) {
		messages(w,
			map[string]any{"status": "The push refers to repository [" + mux.Vars(r)["name"] + "]"},
			map[string]any{"status": r.URL.Query().Get("tag") + ": digest: sha256:0 size: 1"})
	})
	add("GET", "/images/search", func(w http.ResponseWriter, r *http.Request) {
		answer(w, http.StatusOK, []map[string]any{{"name": r.URL.Query().Get("term"), "description": "found by " + e.Name()}})
	})
	add("POST", "/build", e.build)
	add("POST", "/build/cancel", func(http.ResponseWriter, *http.Request) {})
	add("POST", "/build/prune", func(w http.ResponseWriter, _ *http.Request) {
		messages(w, map[string]any{"CachesDeleted": []string{"cache-" + e.Name()}, "SpaceReclaimed": 10})
	})
	return r
}

// save writes the named images. As in a real engine, images named by ID are saved without tags.
func (e *Engine) save(w http.ResponseWriter, names ...string) {
	var a archive
	for _, name := range names {
		i, ok := e.Image(name)
		if !ok {
			answer(w, http.StatusNotFound, map[string]string{"message": "No such image: " + name})
			return
		}
		saved := Image{ID: i.ID, ParentID: i.ParentID, Created: i.Created, Size: i.Size, Labels: i.Labels, Extra: i.Extra}
		if slices.Contains(i.Tags, withTag(name)) {
			saved.Tags = []string{withTag(name)}
		}
		a.Images = append(a.Images, saved)
	}
	w.Header().Set("Content-Type", "application/x-tar")
	_ = json.NewEncoder(w).Encode(a)
}

func (e *Engine) load(w http.ResponseWriter, r *http.Request) {
	var a archive
	if err := json.NewDecoder(r.Body).Decode(&a); err != nil {
		const text = "Error processing tar file(exit status 1): unexpected EOF"
		messages(w, map[string]any{"errorDetail": map[string]string{"message": text}, "error": text})
		return
	}
	_, _ = io.Copy(io.Discard, r.Body)
	var out []map[string]any
	for _, i := range a.Images {
		id := e.AddImage(i)
		if r.URL.Query().Get("quiet") != "1" {
			out = append(out, map[string]any{"status": "Loading layer", "id": id[7:19], "progressDetail": map[string]int{"current": 1, "total": 2}, "progress": "[=>  ]"})
		}
		if len(i.Tags) == 0 {
			out = append(out, map[string]any{"stream": "Loaded image ID: " + id + "\n"})
		}
		for _, tag := range i.Tags {
			out = append(out, map[string]any{"stream": "Loaded image: " + tag + "\n"})
		}
	}
	messages(w, out...)
}

func (e *Engine) importImage(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	var tags []string
	if repo := q.Get("repo"); repo != "" {
		tags = []string{withTag(strings.TrimSuffix(repo+":"+q.Get("tag"), ":"))}
	}
	id := e.addNew(r, tags)
	messages(w, map[string]any{"status": "Importing", "progressDetail": map[string]int{"current": 1}, "progress": "1B"}, map[string]any{"status": id})
}

func (e *Engine) build(w http.ResponseWriter, r *http.Request) {
	var tags []string
	for _, t := range r.URL.Query()["t"] {
		tags = append(tags, withTag(t))
	}
	id := e.addNew(r, tags)
	messages(w,
		map[string]any{"stream": "Step 1/1 : FROM scratch\n"},
		map[string]any{"aux": map[string]string{"ID": id}},
		map[string]any{"stream": "Successfully built " + id[7:19] + "\n"},
	)
}

// addNew adds a new image with an ID derived from the request body.
func (e *Engine) addNew(r *http.Request, tags []string) (id string) {
	_, _ = io.Copy(io.Discard, r.Body)
	return e.AddImage(Image{ID: fmt.Sprintf("sha256:%x", sha256.Sum256(fmt.Append(nil, e.address, len(e.Requests(""))))), Tags: tags})
}

// withTag adds the default tag.
func withTag(name string) string {
	if strings.Contains(name, "@") || strings.LastIndex(name, ":") > strings.LastIndex(name, "/") {
		return name
	}
	return name + ":latest"
}

func answer(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v)
}

// messages writes a stream of JSON messages and flushes each one.
func messages(w http.ResponseWriter, list ...map[string]any) {
	w.Header().Set("Content-Type", "application/json")
	for _, m := range list {
		_ = json.NewEncoder(w).Encode(m)
		_ = http.NewResponseController(w).Flush()
	}
}
