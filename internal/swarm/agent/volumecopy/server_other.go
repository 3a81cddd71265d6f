//go:build !linux

package volumecopy

import (
	"context"
	"net/http"
)

// Server answers like a node that knows no copies, which need Linux.
type Server struct{ http.Handler }

// NewServer returns a Server.
func NewServer(Config) (*Server, error) {
	return &Server{http.NotFoundHandler()}, nil
}

// CanCopy returns false.
func (*Server) CanCopy() bool { return false }

// Run returns at once.
func (*Server) Run(context.Context) {}

// ProbeDisk finds nothing out.
func (*Server) ProbeDisk(context.Context, string) error { return nil }
