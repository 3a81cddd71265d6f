package engineproxy

import (
	"bufio"
	"context"
	"net"
	"net/http"
	"net/url"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/swarm/model/netreport"
)

// Doctor examines a node and its networks.
type Doctor struct {
	// Report returns the report of `skep doctor`, and Facts this node's part of it, to be encoded as JSON.
	// Only Facts heeds quick, with which it sends no probes.
	Report, Facts func(ctx context.Context, quick bool) any
	// Examine returns a report to be encoded as JSON. If mend is set, it also applies
	// faulty settings to the kernel again. Nil if this node has no overlay networks.
	Examine func(ctx context.Context, mend bool) any
	// Warnings returns warnings for /info; nil for none.
	Warnings func() []string
	// Dial connects to the API that a node, given by name or ID, offers to managers.
	Dial func(ctx context.Context, node string) (net.Conn, error)
}

// doctor handles requests for the report of this node or, on a manager, of another node. A POST
// also mends.
func (p *Proxy) doctor(w http.ResponseWriter, r *http.Request) error {
	mend := r.Method == http.MethodPost
	node := r.URL.Query().Get("node")
	if node == "" {
		if p.examiner.Examine == nil {
			return errdefs.ErrFailedPrecondition.WithMessage("this node carries no networks between nodes: the log of its skep says why")
		}
		return dockerapi.WriteJSON(w, http.StatusOK, p.examiner.Examine(r.Context(), mend))
	}
	if !p.servesAllEngines() {
		return errdefs.ErrFailedPrecondition.WithMessage("only managers can examine other nodes: " +
			"run this on a manager, or without a node name")
	}
	conn, err := p.examiner.Dial(r.Context(), node)
	if err != nil {
		return err
	}
	defer conn.Close()
	stop := context.AfterFunc(r.Context(), func() { conn.Close() })
	defer stop()
	address := "http://node" + netreport.Path
	out, err := http.NewRequestWithContext(r.Context(), r.Method, address, http.NoBody)
	if err != nil {
		return err
	}
	if err := out.Write(conn); err != nil {
		return err
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), out)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := engine.ReadBody(resp.Body)
	if err != nil {
		return err
	}
	return dockerapi.WriteRaw(w, resp.StatusCode, body)
}

// serveExamination returns a handler that responds with the result of examine, which may be nil.
func serveExamination(examine func(context.Context, bool) any) answerer {
	return func(w http.ResponseWriter, r *http.Request) error {
		if examine == nil {
			return errdefs.ErrNotFound.WithMessage("this node cannot be examined")
		}
		return dockerapi.WriteJSON(w, http.StatusOK, examine(r.Context(), dockerapi.Bool(r, "quick")))
	}
}

func withoutNode(query url.Values) string {
	query.Del("node")
	return query.Encode()
}
