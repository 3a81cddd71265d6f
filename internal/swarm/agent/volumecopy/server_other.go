//go:build !linux

package volumecopy

import (
	"context"
	"log/slog"
	"net/http"

	"github.com/skep/skep/internal/docker/engine"
)

// Server answers like a node that knows no copies, which need Linux.
type Server struct{ http.Handler }

// NewServer returns a Server.
func NewServer(string, engine.DialFunc, bool, *slog.Logger) (*Server, error) {
	return &Server{http.NotFoundHandler()}, nil
}

// CanCopy returns false.
func (*Server) CanCopy() bool { return false }

// Run returns at once.
func (*Server) Run(context.Context) {}
