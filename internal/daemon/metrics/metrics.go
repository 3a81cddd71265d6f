// Package metrics provides Prometheus metrics and Go's profiles on a separate listener.
//
// It does not depend on the components that it measures: they report events, or it collects values
// from a Source at each scrape. Each Metrics has its own registry.
package metrics

import (
	"net/http"
	"runtime"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
)

// maxSeries bounds the number of request series. Routes, methods and statuses are normally few, but
// an engine could return arbitrary statuses.
const maxSeries = 4096

// other is the label value for everything that has no series of its own.
const other = "other"

// seriesKey identifies a request series. Status is 0 if it is not a valid HTTP status.
type seriesKey struct {
	method, route string
	status        int
}

// series is the metrics of one kind of request.
type series struct {
	requests prometheus.Counter
	seconds  prometheus.Observer
}

// Metrics is a set of metrics. Its methods are safe for concurrent use.
type Metrics struct {
	registry *prometheus.Registry
	requests *prometheus.CounterVec
	seconds  *prometheus.HistogramVec

	placed, notPlaced        prometheus.Counter
	reloaded, reloadFailures prometheus.Counter

	mu       sync.RWMutex         // guards the fields below
	known    map[seriesKey]series // avoids building labels for each request
	overflow series               // for all requests beyond maxSeries
}

// New returns metrics for a program of this version. source may be nil.
func New(version string, source Source) *Metrics {
	m := &Metrics{
		registry: prometheus.NewRegistry(),
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "skep_requests_total", Help: "Requests answered, by route and status.",
		}, []string{"method", "route", "code"}),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "skep_request_seconds", Help: "Time until the answer of a request began.",
			Buckets: []float64{0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30},
		}, []string{"method", "route"}),
		known: map[seriesKey]series{},
	}
	placements := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "skep_placements_total", Help: "Containers that were to be created on an engine.",
	}, []string{"outcome"})
	m.placed, m.notPlaced = placements.WithLabelValues("placed"), placements.WithLabelValues("failed")
	reloads := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "skep_tls_reloads_total", Help: "Readings of the certificates while serving.",
	}, []string{"outcome"})
	m.reloaded, m.reloadFailures = reloads.WithLabelValues("done"), reloads.WithLabelValues("failed")
	build := prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "skep_build_info", Help: "Which skep this is.",
		ConstLabels: prometheus.Labels{"version": version, "go": runtime.Version()},
	})
	build.Set(1)
	m.registry.MustRegister(build, m.requests, m.seconds, placements, reloads,
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	if source != nil {
		m.WatchCluster(source)
	}
	return m
}

// Request records a request: its method, the class of its route ("" for none), the status, and the
// time until the response started. It does not allocate for a known kind of request.
func (m *Metrics) Request(method, route string, status int, took time.Duration) {
	s := m.series(method, route, status)
	s.requests.Inc()
	s.seconds.Observe(took.Seconds())
	if method == http.MethodPost && route == "/containers/create" {
		if status == http.StatusCreated {
			m.placed.Inc()
		} else {
			m.notPlaced.Inc()
		}
	}
}

// series returns the metrics of a kind of request, and creates them if necessary.
func (m *Metrics) series(method, route string, status int) series {
	key := keyOf(method, route, status)
	m.mu.RLock()
	s, ok := m.known[key]
	m.mu.RUnlock()
	if ok {
		return s
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if s, ok := m.known[key]; ok {
		return s
	}
	if len(m.known) >= maxSeries {
		if m.overflow.requests == nil {
			m.overflow = m.newSeries(other, other, other)
		}
		return m.overflow
	}
	code := other
	if key.status != 0 {
		code = strconv.Itoa(key.status)
	}
	s = m.newSeries(key.method, key.route, code)
	m.known[key] = s
	return s
}

func (m *Metrics) newSeries(method, route, code string) series {
	return series{m.requests.WithLabelValues(method, route, code), m.seconds.WithLabelValues(method, route)}
}

// keyOf replaces unknown methods and statuses, which clients can choose freely.
func keyOf(method, route string, status int) seriesKey {
	switch method {
	case http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut, http.MethodDelete, http.MethodOptions:
	default:
		method = other
	}
	if route == "" {
		route = "none"
	}
	if http.StatusText(status) == "" {
		status = 0
	}
	return seriesKey{method, route, status}
}

// Reloaded records a reload of the certificates.
func (m *Metrics) Reloaded(ok bool) {
	if ok {
		m.reloaded.Inc()
	} else {
		m.reloadFailures.Inc()
	}
}
