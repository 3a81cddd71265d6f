package snapshots

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/lib/restic"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/model/snapshot"
	"github.com/skep/skep/internal/swarm/ops/snapshots/catalog"
)

// job is a request, or the work that is due at one time.
type job struct {
	*Controller
	emit        func(snapshot.Event)
	isScheduled bool
	// settings, recorded and catalog are set by open. settings is nil if snapshots are not set up. recorded is older than
	// the catalog's list.
	settings *snapshot.Settings
	recorded snapshot.Record
	catalog  *catalog.Catalog
	// result becomes the last event.
	result snapshot.Event
}

func (j *job) say(format string, args ...any) {
	j.emit(snapshot.Event{Text: fmt.Sprintf(format, args...)})
}

// meter is a writer that reports its progress.
type meter struct {
	to   io.Writer
	emit func(snapshot.Event)
	snapshot.Event
	reported time.Time
}

func (j *job) meter(to io.Writer, total int64, format string, args ...any) *meter {
	return &meter{to: to, emit: j.emit, Event: snapshot.Event{Text: fmt.Sprintf(format, args...), Total: total}}
}

func (m *meter) Write(p []byte) (int, error) {
	if m.Bytes += int64(len(p)); time.Since(m.reported) >= time.Second {
		m.reported = time.Now()
		m.emit(m.Event)
	}
	return m.to.Write(p)
}

func (c *Controller) client(r restic.Repository) *restic.Client {
	return &restic.Client{Repository: r, RunDir: c.RunDir, CacheDir: c.CacheDir, Readers: c.readers}
}

var errNotSetUp = errdefs.ErrConflict.WithMessage("this swarm has no repository for snapshots: run skep snapshot setup " +
	"REPOSITORY, or read one with --from REPOSITORY")

// open lists the snapshots in a repository, or in that of the swarm if from is nil.
func (j *job) open(ctx context.Context, from *restic.Repository) error {
	view, err := j.view(ctx)
	if err != nil {
		return err
	}
	j.settings = snapshot.SettingsOf(view.Secrets.ByName(snapshot.SettingsName))
	if j.settings != nil {
		j.recorded = j.settings.RecordOf(view.Resources.ByName(snapshot.RecordName))
	}
	switch {
	case from != nil && !access.UserOf(ctx).IsAdmin():
		return access.Denied("only admins may read another repository")
	case from == nil && j.settings == nil:
		return errNotSetUp
	case from == nil:
		from = &j.settings.Repository
	}
	if err := from.Validate(); err != nil {
		return dockerapi.Invalid("%v", err)
	}
	j.catalog = &catalog.Catalog{Client: j.client(*from), Swarm: view.Cluster().GetId()}
	if j.settings != nil { // restic cannot change its limit while it runs, so each upload that might run gets an equal share
		j.catalog.LimitUpload = j.settings.LimitUpload / int64(min(max(len(snapshot.Stacks(view.Services.Unordered())), 1), maxUploads))
	}
	j.catalog.Warn = func(text string) { j.say("%s", text) }
	j.Engines.Ready(ctx)
	if err := j.catalog.Load(ctx); err != nil {
		return fmt.Errorf("cannot open the repository %s: %w", from, err)
	}
	return nil
}

// mayRead reports whether a snapshot exists for the user in ctx. The stacks of a deployer are those of this swarm: a stack
// with the same name in another swarm has other owners.
func (j *job) mayRead(ctx context.Context, e *catalog.Entry) bool {
	if e.Swarm != j.catalog.Swarm {
		return access.UserOf(ctx).IsAdmin()
	}
	return checkStacks(ctx, e.Stack) == nil
}

// hideUnreadable leaves the catalog only the entries that exist for the user in ctx.
func (j *job) hideUnreadable(ctx context.Context) {
	j.catalog.Entries = slices.DeleteFunc(j.catalog.Entries, func(e *catalog.Entry) bool { return !j.mayRead(ctx, e) })
}

func (j *job) list(ctx context.Context, r snapshot.ListRequest) error {
	if err := checkStacks(ctx, r.Stacks...); err != nil {
		return err
	}
	if err := j.open(ctx, r.From); err != nil {
		return err
	}
	j.result.Swarm = j.catalog.Swarm
	for _, e := range j.catalog.Entries {
		if j.mayRead(ctx, e) && (len(r.Stacks) == 0 || slices.Contains(r.Stacks, e.Stack)) {
			j.result.Snapshots = append(j.result.Snapshots, e.Summary)
		}
	}
	return nil
}
