package imagegc

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/events"

	"github.com/skep/skep/internal/lib/wake"
)

// machine is an engine with a registry and managers, and runs a Collector. Each image takes 10% of its disk.
type machine struct {
	t   *testing.T
	cfg Config
	*Collector
	stop func()

	mu         sync.Mutex // guards the fields below
	containerd bool       // pulls change LastTagTime
	other      float64    // percentage of the disk that is not images
	stored     map[string]*image
	created    []container
	named      []string          // by services
	logins     map[string]string // that the registry wants, by name@digest
	failures   map[string]error  // by method
	before     map[string]func() // called at the beginning of a method
	history    []events.Message
	published  wake.Broadcast
}

// inBubble runs a test with each image store. The collector has the threshold 50%.
func inBubble(t *testing.T, test func(*testing.T, *machine)) {
	for name, containerd := range map[string]bool{"overlay2": false, "containerd": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := &machine{
					t: t, containerd: containerd, stored: map[string]*image{},
					logins: map[string]string{}, failures: map[string]error{}, before: map[string]func(){},
				}
				m.cfg = Config{File: filepath.Join(t.TempDir(), "images.json"), Threshold: 50, IsUnused: m.isUnused}
				m.start()
				defer func() { m.stop() }()
				test(t, m)
			})
		})
	}
}

func (m *machine) start() {
	ctx, cancel := context.WithCancel(m.t.Context())
	m.Collector = newCollector(m.cfg, m, m.used)
	var running sync.WaitGroup
	running.Go(func() { m.Run(ctx) })
	m.stop = func() { cancel(); running.Wait() }
	pass(time.Second)
}

// pass advances the bubble's clock.
func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (m *machine) edit(change func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change()
}

// fill sets the share of other files, and gives the collector time.
func (m *machine) fill(percent float64) {
	m.edit(func() { m.other = percent })
	pass(idleInterval + checkInterval)
}

// want checks which images are left, by their contents.
func (m *machine) want(contents ...string) {
	m.t.Helper()
	m.mu.Lock()
	defer m.mu.Unlock()
	missing := slices.DeleteFunc(slices.Clone(contents), func(c string) bool { return m.stored[idOf(c)] != nil })
	if len(missing) > 0 || len(m.stored) != len(contents) {
		m.t.Errorf("want the images %v; the engine has %d, and lacks %v", contents, len(m.stored), missing)
	}
}

func idOf(content string) string { return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(content))) }

func pinned(content string) string { return "app@" + idOf("manifest of "+content) }

// pull is a user's pull.
func (m *machine) pull(name, content string) {
	pass(time.Millisecond)
	m.edit(func() {
		img := cmp.Or(m.stored[idOf(content)], &image{ID: idOf(content)})
		m.stored[img.ID] = img
		digest := strings.Replace(pinned(content), "app", repository(name), 1)
		if !slices.Contains(img.RepoDigests, digest) {
			img.RepoDigests = append(img.RepoDigests, digest)
			m.logins[digest] += ""
		}
		m.nameLocked(img, name)
		m.publishLocked(events.ActionPull, name)
	})
	pass(time.Millisecond)
}

// fetch is a pull of skep.
func (m *machine) fetch(name, content string) {
	done := m.Pulling(m.t.Context(), name, "")
	m.pull(engineName(name), content)
	done(nil)
	pass(time.Second)
}

// tag is a user's docker tag, or docker load.
func (m *machine) tag(action events.Action, name, content string) {
	m.edit(func() {
		m.nameLocked(m.stored[idOf(content)], name)
		m.publishLocked(action, idOf(content))
	})
	pass(time.Second)
}

func (m *machine) nameLocked(img *image, name string) {
	for _, other := range m.stored {
		i := slices.Index(other.RepoTags, name)
		if i >= 0 {
			other.RepoTags = slices.Delete(slices.Clone(other.RepoTags), i, i+1)
		}
		if m.containerd && (i >= 0 || other == img) {
			other.Metadata.LastTagTime = time.Now()
		}
	}
	if m.containerd || !hasDigest(name) {
		img.RepoTags = append(img.RepoTags, name)
	}
}

func (m *machine) publishLocked(action events.Action, subject string) {
	event := events.Message{Action: action, Actor: events.Actor{ID: subject}, TimeNano: time.Now().UnixNano()}
	m.history = append(m.history, event)
	m.published.Notify()
}

// enter runs a method's hook, locks m.mu, and returns the method's failure.
func (m *machine) enter(method string) error {
	m.mu.Lock()
	if hook := m.before[method]; hook != nil {
		delete(m.before, method)
		m.mu.Unlock()
		hook()
		m.mu.Lock()
	}
	return m.failures[method]
}

func (m *machine) used(string) (float64, error) {
	err := m.enter("used")
	defer m.mu.Unlock()
	return m.other + 10*float64(len(m.stored)), err
}

func (m *machine) isUnused(_ context.Context, references []string) (bool, error) {
	err := m.enter("isUnused")
	defer m.mu.Unlock()
	return !slices.ContainsFunc(references, func(ref string) bool { return slices.Contains(m.named, ref) }), err
}

func (m *machine) info(context.Context) (engineInfo, error) {
	return engineInfo{DockerRootDir: "/var/lib/docker"}, nil
}

func (m *machine) images(context.Context) (all []image, err error) {
	err = m.enter("images")
	defer m.mu.Unlock()
	for _, img := range m.stored {
		all = append(all, *img)
	}
	return all, err
}

func (m *machine) findLocked(ref string) *image {
	for _, img := range m.stored {
		if slices.Contains(img.references(), ref) {
			return img
		}
	}
	return nil
}

func (m *machine) inspect(_ context.Context, ref string) (image, error) {
	err := m.enter("inspect")
	defer m.mu.Unlock()
	if img := m.findLocked(ref); img != nil {
		return *img, err
	}
	return image{}, errdefs.ErrNotFound
}

func (m *machine) containers(context.Context) ([]container, error) {
	err := m.enter("containers")
	defer m.mu.Unlock()
	return slices.Clone(m.created), err
}

func (m *machine) distribution(_ context.Context, name, auth string) error {
	err := m.enter("distribution")
	defer m.mu.Unlock()
	if want, exists := m.logins[name]; !exists || auth != want {
		return errdefs.ErrUnauthenticated.WithMessage("unauthorized: authentication required")
	}
	return err
}

func (m *machine) remove(_ context.Context, ref string) error {
	err := m.enter("remove")
	defer m.mu.Unlock()
	img := m.findLocked(ref)
	isRef := func(name string) bool { return name == ref }
	switch {
	case err != nil || img == nil:
		return cmp.Or[error](err, errdefs.ErrNotFound)
	case ref != img.ID:
		img.RepoTags = slices.DeleteFunc(slices.Clone(img.RepoTags), isRef)
		img.RepoDigests = slices.DeleteFunc(slices.Clone(img.RepoDigests), isRef)
	case len(img.RepoDigests) > 1 || len(img.names()) > 2:
		return errdefs.ErrConflict
	default:
		delete(m.stored, ref)
		m.publishLocked(events.ActionDelete, ref)
	}
	return nil
}

func (m *machine) events(ctx context.Context, since, until time.Time, apply func(events.Message) error) error {
	for {
		published := m.published.Next()
		err := m.enter("events")
		history := slices.Clone(m.history)
		m.mu.Unlock()
		for _, e := range history {
			if err == nil && e.TimeNano >= since.UnixNano() {
				err, since = apply(e), time.Unix(0, e.TimeNano+1)
			}
		}
		if err != nil || !until.IsZero() {
			return err
		}
		select {
		case <-published:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
