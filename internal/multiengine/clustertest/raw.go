package clustertest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/skep/skep/internal/testing/enginetest"
)

// RawContainer is a container as encoded by an engine: in lists, and in its response to inspect.
type RawContainer [2]string

func (c RawContainer) id() string {
	var head struct {
		ID string `json:"Id"`
	}
	if err := json.Unmarshal([]byte(c[0]), &head); err != nil {
		panic(err)
	}
	return head.ID
}

// ServeRaw makes an engine report exactly these containers.
func ServeRaw(e *enginetest.Engine, containers ...RawContainer) {
	e.Handle("GET", "/containers/json", func(w http.ResponseWriter, r *http.Request) {
		var filters map[string][]string
		var sets map[string]map[string]bool
		text := []byte(r.URL.Query().Get("filters"))
		if json.Unmarshal(text, &filters) != nil && json.Unmarshal(text, &sets) == nil {
			filters = map[string][]string{}
			for id := range sets["id"] {
				filters["id"] = append(filters["id"], id)
			}
		}
		var list []string
		for _, c := range containers {
			if ids := filters["id"]; len(ids) == 0 || slices.Contains(ids, c.id()) {
				list = append(list, c[0])
			}
		}
		fmt.Fprintf(w, "[%s]", strings.Join(list, ","))
	})
	e.Handle("GET", "/containers/{id}/json", func(w http.ResponseWriter, r *http.Request) {
		for _, c := range containers {
			if strings.HasSuffix(r.URL.Path, "/"+c.id()+"/json") {
				fmt.Fprint(w, c[1])
				return
			}
		}
		http.Error(w, `{"message":"No such container"}`, http.StatusNotFound)
	})
}
