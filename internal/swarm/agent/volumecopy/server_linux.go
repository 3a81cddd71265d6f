package volumecopy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/lib/capability"
	"github.com/skep/skep/internal/swarm/agent/freezer"
	"github.com/skep/skep/internal/swarm/agent/localdata"
	"github.com/skep/skep/internal/swarm/agent/volumecopy/archive"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// leaderTimeout is how long a node waits for the leader during a copy. It is longer than stallTimeout, so that the
// leader notices a stall first: only it can tell which node is at fault.
const leaderTimeout = stallTimeout + time.Minute

// Server identifies, measures, exports and receives the volumes of this machine's engine. Its caller checks access.
type Server struct {
	engine  localEngine
	machine localdata.Machine
	// unreadable says why this process cannot work on the directories of volumes. It is empty if it can.
	unreadable      string
	writable        bool
	staging         *staging
	freezer         *freezer.Freezer
	pullImage       func(context.Context, *swarmv1.Task) error
	readLeases      func(ctx context.Context, leaseID string) (localvolume.LeaseReport, error)
	checkRepository func(context.Context, []byte) error
	log             *slog.Logger
	// installs has the highest localvolume.Standby.Installs of each standby, by ID. No request outlasts this process.
	installs sync.Map
	// probeDirs has a probeDir for each volume that ProbeDisk was called for.
	probeDirs sync.Map
	// movingEntries is held while the entries of a mount point are replaced.
	movingEntries sync.Mutex
	exports       exportRoom
}

// NewServer returns a Server.
func NewServer(cfg Config) (*Server, error) {
	var unused struct{ engine.Observer } // only a running engine calls its observer
	e, err := engine.New(engine.Config{Address: cfg.Address, Dial: cfg.Dial, Observer: unused})
	if err != nil {
		return nil, err
	}
	s := &Server{
		engine: localEngine{e}, writable: cfg.Writable, staging: newStaging(cfg.RunDir), checkRepository: cfg.CheckRepository,
		freezer: cfg.Freezer, pullImage: cfg.PullImage, readLeases: cfg.ReadLeases, log: cfg.Logger,
	}
	s.machine = localdata.Machine{IssuesTokens: true, Dial: func(ctx context.Context) (net.Conn, error) {
		return cfg.Dial(ctx, e.Address().Network, e.Address().Target)
	}}
	if missing := missingCapabilities(); len(missing) > 0 {
		s.unreadable = "its skep daemon lacks the capabilities " + strings.Join(missing, ", ")
	}
	if e.Address().Network != "unix" {
		s.unreadable = "its engine may be on another machine, because --engine is not a unix socket"
	}
	return s, nil
}

func missingCapabilities() (missing []string) {
	needed := []struct {
		name   string
		number int
	}{
		{"CAP_CHOWN", unix.CAP_CHOWN}, {"CAP_DAC_OVERRIDE", unix.CAP_DAC_OVERRIDE}, {"CAP_FOWNER", unix.CAP_FOWNER},
		{"CAP_FSETID", unix.CAP_FSETID}, {"CAP_MKNOD", unix.CAP_MKNOD}, {"CAP_SETFCAP", unix.CAP_SETFCAP},
		{"CAP_SYS_ADMIN", unix.CAP_SYS_ADMIN}, // without it, the attributes trusted.* are invisible
	}
	for _, c := range needed {
		if !capability.Have(c.number) {
			missing = append(missing, c.name)
		}
	}
	return missing
}

// CanCopy reports whether this node can be the source or the target of a copy.
func (s *Server) CanCopy() bool { return s.writable && s.unreadable == "" }

func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if err := s.serve(w, r); err != nil {
		w.Header().Set("Connection", "close") // or the server would wait for more of the body before it answers
		// An interrupted read cancels the context, but the manager may still be connected.
		dockerapi.WriteError(w, r.WithContext(context.WithoutCancel(r.Context())), err)
	}
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request) error {
	name, operation, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, Prefix), "/")
	operation, isForPath := strings.CutPrefix(operation, onPath)
	if isForPath && slices.Contains([]string{opUsage, opSeed, opIndex, opStoreIndex, opExport, opStage, opInstall, opDiscard}, operation) {
		name = r.URL.Query().Get("path")
	}
	if err := checkName(name); err != nil {
		return err
	}
	attempt := r.URL.Query().Get("attempt")
	switch r.Method + " " + operation {
	case "GET " + opInspect:
		data, err := s.inspect(r.Context(), name, r.URL.Query().Get("path"))
		if err != nil {
			return err
		}
		return dockerapi.WriteJSON(w, http.StatusOK, data)
	case "POST " + opRetire:
		return s.retire(r.Context(), name, r.URL.Query().Get("token"))
	case "GET " + opUsage:
		return s.usage(w, r, name)
	case "POST " + opSeed:
		return s.seed(r, name, attempt)
	case "POST " + opIndex:
		if data := s.staging.get(name); data != nil && data.attempt == attempt {
			return s.sendIndex(w, data.dir)
		}
		return errGone
	case "POST " + opStoreIndex:
		return s.storeIndex(w, r, name)
	case "POST " + opKnowsBase:
		return s.knowsBase(w, r, name)
	case "POST " + opExport:
		return s.export(w, r, name)
	case "POST " + opStage:
		return s.stage(w, r, name, attempt)
	case "POST " + opFiles:
		kept, err := s.receiveFiles(w, r, name)
		if err != nil {
			return err
		}
		return dockerapi.WriteJSON(w, http.StatusOK, kept)
	case "POST " + opInstall:
		older, err := s.install(r.Context(), name, attempt)
		if err != nil {
			return err
		}
		return dockerapi.WriteJSON(w, http.StatusOK, older)
	case "POST " + opDiscard:
		return s.discard(r.Context(), name, attempt)
	case "POST " + opTar:
		return s.sendTar(w, r)
	case "POST " + opStandbyTar:
		return s.sendStandbyTar(w, r, name)
	case "POST " + opImportStage, "POST " + opOlderStage, "POST " + opImportCheck, "POST " + opImportCommit:
		return s.serveImport(w, r, operation)
	case "POST " + opLeases:
		report, err := s.readLeases(r.Context(), r.URL.Query().Get("lease"))
		if err != nil {
			return err
		}
		return dockerapi.WriteJSON(w, http.StatusOK, report)
	case "POST " + opRemoveLeft:
		lastChange, err := strconv.ParseInt(r.URL.Query().Get("expendable"), 10, 64)
		if err != nil {
			return dockerapi.Invalid("the parameter expendable is required")
		}
		isGone, err := s.removeLeft(r.Context(), name, lastChange)
		if err != nil {
			return err
		}
		return dockerapi.WriteJSON(w, http.StatusOK, isGone)
	case "POST " + opRemoveTest:
		return s.removeTest(r.Context(), name, r.URL.Query()["path"], r.URL.Query()["parent"])
	case "POST " + opImage:
		return callWithBody(r, s.pull)
	case "POST " + opRepository:
		return callWithBody(r, s.checkRepository)
	case "POST " + opStandbyCheck:
		return s.checkInstall(r, name)
	case "POST " + opRound:
		return s.sendRound(w, r, name)
	case "POST " + opStandbyTime:
		return s.reportStandbyTime(w, r, name)
	case "POST " + opStandbyProbe:
		return s.probeStandby(r.Context(), name)
	case "POST " + opUnchanged:
		return s.reportUnchanged(w, r, name)
	case "POST " + opStandbyBase, "POST " + opStandbySeed, "POST " + opStandbyIndex, "POST " + opStandbyConfirm,
		"POST " + opStandbyStore, "POST " + opStandbyInstall, "POST " + opStandbyRemove:
		return s.serveStandby(w, r, name, operation)
	}
	return errdefs.ErrNotImplemented.WithMessage(fmt.Sprintf("volumes have no operation %s %.80q", r.Method, operation))
}

func checkName(name string) error {
	if !IsVolumeName(name) && !localvolume.IsDirectory(name) {
		return errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf("%.80q is not the name of a local volume", name))
	}
	return nil
}

// tokensOf returns the parameter tokens, which has at least one entry.
func tokensOf(r *http.Request) (tokens map[string]string, err error) {
	if json.Unmarshal([]byte(r.URL.Query().Get("tokens")), &tokens) != nil || len(tokens) == 0 {
		return nil, dockerapi.Invalid("the parameter tokens is required")
	}
	for name := range tokens {
		err = cmp.Or(err, checkName(name))
	}
	return tokens, err
}

func (s *Server) pull(ctx context.Context, body []byte) error {
	t := new(swarmv1.Task)
	if err := proto.Unmarshal(body, t); err != nil {
		return err
	}
	return s.pullImage(ctx, t)
}

// callWithBody passes the body of a request to a function. If that is nil, the node lacks the operation.
func callWithBody(r *http.Request, call func(context.Context, []byte) error) error {
	body, err := io.ReadAll(io.LimitReader(r.Body, maxHeader))
	if err != nil || call == nil {
		return cmp.Or[error](err, errdefs.ErrNotImplemented)
	}
	if err := call(r.Context(), body); err != nil {
		return errors.New(err.Error()) // without a kind, which would be taken for a missing operation
	}
	return nil
}

func (s *Server) findStorage(ctx context.Context) (*storage, error) {
	if s.unreadable != "" {
		return nil, immovableError(s.unreadable)
	}
	return s.engine.storage(ctx)
}

// find returns a volume, a directory or a file, which need not exist.
func (s *Server) find(ctx context.Context, name string) (*volume, error) {
	in, err := s.findStorage(ctx)
	if err != nil {
		return nil, err
	}
	if !localvolume.IsDirectory(name) {
		return s.findVolume(ctx, in, name)
	}
	v := &volume{storage: in, name: name}
	return v, s.locate(ctx, v, name)
}

// findUnused is like find, but fails if a running container uses the volume.
func (s *Server) findUnused(ctx context.Context, name string) (*volume, error) {
	v, err := s.find(ctx, name)
	if err != nil {
		return nil, err
	}
	return v, s.engine.checkUnused(ctx, v)
}

func (s *Server) usage(w http.ResponseWriter, r *http.Request, name string) error {
	v, err := s.find(r.Context(), name)
	if why, ok := errors.AsType[immovableError](err); ok {
		return dockerapi.WriteJSON(w, http.StatusOK, Usage{Immovable: string(why)})
	}
	if err != nil {
		return err
	}
	usage := Usage{
		Exists: v.exists, Measured: true, UserMapping: cmp.Or(v.userMapping, "off"), CannotReceive: v.cannotReceive,
		Path: v.path, OlderBase: v.olderBase(),
	}
	if dockerapi.Bool(r, "labels") {
		usage.Labels = v.labels
	}
	switch {
	case !s.writable:
		usage.Immovable = "its skep daemon does not have --engine-api full"
	case v.path != "":
		if err := s.engine.checkContainers(r.Context(), v, false); err != nil {
			usage.Immovable = err.Error()
			usage.IsBusy = true
		}
	case v.lacksExchange():
		usage.CannotReceive = noExchange
	}
	free, reserve, err := v.space()
	if err != nil {
		return err
	}
	usage.Free = max(free-reserve, 0)
	if v.exists {
		limit, _ := strconv.ParseInt(r.URL.Query().Get("limit"), 10, 64) // none by default
		first := dockerapi.Bool(r, "first")
		enough := func(size archive.Size) bool { return first || limit > 0 && size.Bytes > limit }
		size, err := v.measure(r.Context(), enough)
		if err != nil {
			return err
		}
		usage.Bytes, usage.Files, usage.LastChange = size.Bytes, size.Files, size.LastChange
	}
	return dockerapi.WriteJSON(w, http.StatusOK, usage)
}

// requestBody is the body of a request. Reads fail after the time patience without data, or when ctx is done.
type requestBody struct {
	ctx      context.Context
	body     io.Reader
	conn     *http.ResponseController
	patience time.Duration
}

func newRequestBody(ctx context.Context, w http.ResponseWriter, r *http.Request, patience time.Duration) *requestBody {
	return &requestBody{ctx, r.Body, http.NewResponseController(w), patience}
}

func (b *requestBody) Read(p []byte) (int, error) {
	_ = b.conn.SetReadDeadline(time.Now().Add(b.patience)) // all connections of managers support it
	if err := b.ctx.Err(); err != nil {
		b.interrupt()
		return 0, err
	}
	n, err := b.body.Read(p)
	if errors.Is(err, io.EOF) { // a deadline that passes during the work after the body would cancel the request
		_ = b.conn.SetReadDeadline(time.Time{})
	}
	return n, err
}

// interrupt ends a blocked Read.
func (b *requestBody) interrupt() { _ = b.conn.SetReadDeadline(time.Unix(1, 0)) }
