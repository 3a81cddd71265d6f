// Package dockerapi is the HTTP server for the Docker Engine API: it listens, passes
// requests through the middleware to the routers in its subpackages, and writes errors as
// an engine does.
//
// It owns client connections and the HTTP protocol: API versions, headers, limits and
// hijacked streams. It has no container logic; the routers call package cluster for that.
// This is the only package that converts errors to HTTP statuses.
package dockerapi
