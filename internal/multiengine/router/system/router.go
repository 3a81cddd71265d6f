// Package system handles the Docker API's routes about the engine as a whole: ping,
// version, info, the list of engines, events, disk usage, and registry logins.
package system

import (
	"cmp"
	"encoding/json"
	"fmt"
	"mime"
	"net/http"
	"runtime"
	"strconv"
	"strings"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/lib/version"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/events"
	"github.com/skep/skep/internal/multiengine/info"
)

// Router has the system routes.
type Router struct{ cluster *multiengine.Cluster }

// New returns a router for a cluster.
func New(c *multiengine.Cluster) *Router { return &Router{c} }

// Routes implements dockerapi.Router.
func (s *Router) Routes() []dockerapi.Route {
	return []dockerapi.Route{
		{Method: http.MethodHead, Path: "/_ping", Handler: s.ping},
		{Method: http.MethodGet, Path: "/_ping", Handler: s.ping},
		{Method: http.MethodGet, Path: "/version", Handler: s.version},
		{Method: http.MethodGet, Path: "/info", Handler: s.info},
		{Method: http.MethodGet, Path: info.EnginesPath, Handler: s.engines},
		{Method: http.MethodGet, Path: "/events", Handler: s.events},
		{Method: http.MethodGet, Path: "/system/df", Handler: s.diskUsage},
		{Method: http.MethodPost, Path: "/auth", Handler: s.auth},
	}
}

// ping returns the headers with which clients negotiate an API version.
func (s *Router) ping(w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	h := w.Header()
	h.Set("Builder-Version", s.cluster.Builds.BuilderVersion(r.Context()))
	h.Set("Swarm", "inactive")
	h.Set("Cache-Control", "no-cache, no-store, must-revalidate")
	h.Set("Pragma", "no-cache")
	h.Set("Content-Type", "text/plain; charset=utf-8")
	if r.Method == http.MethodHead {
		h.Set("Content-Length", "0")
		return nil
	}
	_, _ = w.Write([]byte("OK"))
	return nil
}

func (s *Router) version(w http.ResponseWriter, _ *http.Request, _ map[string]string) error {
	about, api := s.cluster.Reporter.Info(), s.cluster.APIVersion().String()
	details := map[string]string{
		"ApiVersion": api, "MinAPIVersion": apiversion.Min.String(), "GitCommit": version.Commit(), "GoVersion": runtime.Version(),
		"Os": runtime.GOOS, "Arch": runtime.GOARCH, "KernelVersion": about.KernelVersion, "BuildTime": version.BuildTime(),
		"Experimental": strconv.FormatBool(about.ExperimentalBuild),
	}
	answer := map[string]any{
		"Platform":   map[string]string{"Name": "skep"},
		"Components": []map[string]any{{"Name": "Engine", "Version": about.ServerVersion, "Details": details}},
		"Version":    about.ServerVersion, "ApiVersion": api, "MinAPIVersion": apiversion.Min.String(),
		"GitCommit": version.Commit(), "GoVersion": runtime.Version(), "Os": runtime.GOOS, "Arch": runtime.GOARCH,
		"KernelVersion": about.KernelVersion, "BuildTime": version.BuildTime(), "Experimental": about.ExperimentalBuild,
	}
	return dockerapi.WriteJSON(w, http.StatusOK, answer)
}

func (s *Router) info(w http.ResponseWriter, _ *http.Request, _ map[string]string) error {
	w.Header().Set("Content-Type", "application/json")
	_ = s.cluster.Reporter.WriteInfo(w) // fails only if the client has disconnected
	return nil
}

func (s *Router) engines(w http.ResponseWriter, _ *http.Request, _ map[string]string) error {
	return dockerapi.WriteJSON(w, http.StatusOK, s.cluster.Reporter.EngineSummaries())
}

func (s *Router) events(w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	query := r.URL.Query()
	filters, err := apifilter.Parse(query.Get("filters"))
	if err != nil {
		return err
	}
	since, err := dockerapi.Timestamp("since", query.Get("since"))
	if err != nil {
		return err
	}
	until, err := dockerapi.Timestamp("until", query.Get("until"))
	if err != nil {
		return err
	}
	if !since.IsZero() && !until.IsZero() && until.Before(since) {
		return dockerapi.Invalid("`since` time (%s) cannot be after `until` time (%s)", query.Get("since"), query.Get("until"))
	}
	flush := http.NewResponseController(w).Flush
	started := false
	contentType, separator := eventFormat(r)
	options := events.Options{Since: since, Until: until, Filters: filters, Version: dockerapi.VersionOf(r)}
	err = s.cluster.Broker.Events(r.Context(), options, func() {
		started = true
		w.Header().Set("Content-Type", contentType)
		w.WriteHeader(http.StatusOK)
		_ = flush()
	}, func(ev json.RawMessage) error {
		if _, err := fmt.Fprintf(w, "%s%s\n", separator, ev); err != nil {
			return err
		}
		return flush()
	})
	if started {
		return nil // the status has been sent; the end of the stream is the only sign of an error
	}
	return err
}

// eventFormat returns the content type of an event stream, and the text before each event.
func eventFormat(r *http.Request) (contentType, separator string) {
	separators := map[string]string{"application/jsonl": "", "application/x-ndjson": "", "application/json-seq": "\x1e"}
	contentType, best := "application/json", 0.0
	if apiversion.Base.Less(dockerapi.VersionOf(r)) {
		contentType = "application/jsonl"
	}
	for accepted := range strings.SplitSeq(strings.Join(r.Header["Accept"], ","), ",") {
		name, parameters, _ := mime.ParseMediaType(accepted)
		weight, _ := strconv.ParseFloat(cmp.Or(parameters["q"], "1"), 64)
		if _, known := separators[name]; known && weight > best {
			contentType, best = name, weight
		}
	}
	return contentType, separators[contentType]
}

func (s *Router) diskUsage(w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	usage, err := s.cluster.Reporter.DiskUsage(r.Context(), r.URL.Query(), dockerapi.VersionOf(r))
	if err != nil {
		return err
	}
	return dockerapi.WriteRaw(w, http.StatusOK, usage)
}

// auth forwards a login to any engine: all should be able to reach the same registries.
func (s *Router) auth(w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	e, err := s.cluster.AnyEngine()
	if err != nil {
		return err
	}
	return dockerapi.Forward(w, r, e, "/auth", dockerapi.ForwardOptions{})
}
