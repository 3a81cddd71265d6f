//go:build linux

package network

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/lib/durable"
	"github.com/skep/skep/internal/lib/wake"
	"github.com/skep/skep/internal/swarm/network/driver"
)

// networkAddr is an address in a network. It is stored as JSON.
type networkAddr struct {
	Network string
	Addr    netip.Addr
}

// attachment holds the addresses that a manager allocated to a container that is not a task's.
// It is stored as JSON.
type attachment struct {
	ID        string
	Places    []networkAddr
	Node      string // the ID that this node had when it was allocated; "" in files of older releases
	Freed     bool   // the container has left, and the addresses are to be released
	releasing bool   // a release request is in progress
	lost      bool   // the managers' state lacks it
	refusal   string // why the managers have refused the container's names; "" if they have not

	allocated time.Time // zero if an earlier process did that
}

// addressStore tracks the addresses of this node's containers: those of tasks, and those that
// managers allocated to other containers. The latter are stored in a file, so that they are
// released after a restart too.
type addressStore struct {
	path  string
	log   *slog.Logger
	freed wake.Signal // notified when an attachment is to be released
	// refused is notified when a container did not get an address, or has lost it.
	refused wake.Signal

	mu          sync.Mutex // guards all below
	node        string     // this node's ID
	taking      int        // the number of allocations in progress
	connect     func(context.Context) (*grpc.ClientConn, func(bool), error)
	tasks       map[networkAddr]string // task IDs
	attachments map[string]*attachment
}

var _ driver.Addresses = (*addressStore)(nil)

func openAddressStore(path string, log *slog.Logger) (*addressStore, error) {
	s := &addressStore{
		path: path, log: log, freed: wake.New(), refused: wake.New(),
		tasks: map[networkAddr]string{}, attachments: map[string]*attachment{},
	}
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &s.attachments)
	}
	if err != nil {
		return nil, fmt.Errorf("read the addresses of containers: %w; if %s is damaged, remove it and restart the containers that are attached to networks of the swarm", err, path)
	}
	return s, nil
}

func (s *addressStore) setConnect(connect func(context.Context) (*grpc.ClientConn, func(bool), error)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.connect = connect
	s.freed.Notify()
}

// addTask records the addresses of a task, whose container will request them.
func (s *addressStore) addTask(t *swarmv1.Task) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range t.GetNetworks() {
		for _, text := range a.GetAddresses() {
			if p, err := netip.ParsePrefix(text); err == nil {
				s.tasks[networkAddr{a.GetNetwork().GetId(), p.Addr()}] = t.GetId()
			}
		}
	}
}

// removeTask removes the addresses that addTask recorded.
func (s *addressStore) removeTask(taskID string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for p, of := range s.tasks {
		if of == taskID {
			delete(s.tasks, p)
		}
	}
}

// Known implements driver.Addresses.
func (s *addressStore) Known(network string, addr netip.Addr) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := networkAddr{network, addr}
	return s.tasks[p] != ""
}

// findAttachment returns the attachment that has an address, or nil. s.mu is held.
func (s *addressStore) findAttachment(p networkAddr) *attachment {
	for _, a := range s.attachments {
		for _, has := range a.Places {
			if has == p && !a.Freed {
				return a
			}
		}
	}
	return nil
}

// attachTimeout is shorter than the engine's timeout for plugins.
const attachTimeout = 12 * time.Second

// errNoManagers is returned while this node cannot call managers.
var errNoManagers = errors.New("this node is locked, still starting, or part of no swarm")

// Take implements driver.Addresses.
func (s *addressStore) Take(ctx context.Context, network string, wish netip.Addr) ([]netip.Addr, error) {
	var wishes []string
	if wish.IsValid() {
		if all := s.reuse(networkAddr{network, wish}); all != nil {
			return all, nil
		}
		wishes = []string{wish.String()}
	}
	var all []netip.Addr
	err := s.allocate(ctx, network, wishes, func(a *attachment) {
		for _, p := range a.Places {
			all = append(all, p.Addr)
		}
	})
	if err != nil {
		s.refused.Notify()
		return nil, fmt.Errorf("allocate an address: %s", status.Convert(err).Message())
	}
	return all, nil
}

// The leader frees addresses a moment after it has answered their release, so Replace requests them up to
// replaceAttempts times.
const (
	replaceAttempts   = 6
	firstReplaceRetry = 50 * time.Millisecond
)

// Replace implements driver.Addresses. Managers cannot change an attachment, so it releases the one that has keep,
// and requests another one.
func (s *addressStore) Replace(ctx context.Context, network string, keep, wish netip.Addr) error {
	ctx, cancel := context.WithTimeout(ctx, attachTimeout)
	defer cancel()
	s.Free(network, keep)
	// This also releases the attachment in which a container that restarts had wish.
	if !s.releaseFreed(ctx) {
		return fmt.Errorf("allocate address %s: no manager has answered; try again", wish)
	}
	pause := backoff.Backoff{Min: firstReplaceRetry, Max: time.Second}
	for attempt := 1; ; attempt++ {
		err := s.allocate(ctx, network, []string{keep.String(), wish.String()}, func(*attachment) {})
		if err == nil {
			return nil
		}
		if status.Code(err) != codes.ResourceExhausted || attempt == replaceAttempts {
			s.refused.Notify()
			return fmt.Errorf("allocate an address: %s", status.Convert(err).Message())
		}
		select {
		case <-time.After(pause.Next()):
		case <-ctx.Done():
			return fmt.Errorf("allocate address %s: %w", wish, ctx.Err())
		}
	}
}

// allocate requests an attachment from a manager and stores it. It calls added before that, while s.mu is held.
func (s *addressStore) allocate(ctx context.Context, network string, wishes []string, added func(*attachment)) error {
	s.mu.Lock()
	connect, node := s.connect, s.node
	s.taking++
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.taking--
	}()
	if connect == nil {
		return errNoManagers
	}
	ctx, cancel := context.WithTimeout(ctx, attachTimeout)
	defer cancel()
	conn, done, err := connect(ctx)
	if err != nil {
		return err
	}
	r := &skepv1.AttachRequest{NetworkId: network, Addresses: wishes}
	answer, err := skepv1.NewAttachmentsClient(conn).Attach(ctx, r)
	done(err == nil || status.Code(err) != codes.Unavailable && status.Code(err) != codes.DeadlineExceeded)
	if err != nil {
		return err
	}
	a := &attachment{ID: answer.GetAttachmentId(), Node: node, allocated: time.Now()}
	for _, text := range answer.GetAddresses() {
		p, err := netip.ParsePrefix(text)
		if err != nil {
			return fmt.Errorf("a manager allocated %q, which is not an address", text)
		}
		a.Places = append(a.Places, networkAddr{network, p.Addr()})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.attachments[a.ID] = a
	added(a)
	if err := s.save(); err != nil {
		a.Freed = true
		s.freed.Notify()
		return err
	}
	return nil
}

// reuse returns the addresses of an attachment that was freed but not released yet, or nil: a
// container that restarts with a fixed address requests it before the managers have released
// it.
func (s *addressStore) reuse(p networkAddr) []netip.Addr {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range s.attachments {
		if !a.Freed || a.releasing || a.isFormer(s.node) || !slices.Contains(a.Places, p) {
			continue
		}
		a.Freed = false
		if s.save() != nil {
			a.Freed = true
			return nil
		}
		all := make([]netip.Addr, len(a.Places))
		for i, has := range a.Places {
			all[i] = has.Addr
		}
		return all
	}
	return nil
}

// Free implements driver.Addresses. Freeing one address of an attachment frees all of them:
// its container has left the network.
func (s *addressStore) Free(network string, addr netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a := s.findAttachment(networkAddr{network, addr})
	if a == nil {
		return
	}
	a.Freed = true
	if err := s.save(); err != nil {
		s.log.Warn("cannot store that an address is free; it may stay allocated", "address", addr, "err", err)
	}
	s.freed.Notify()
}

// setName sends the name of an attachment's container to a manager.
func (s *addressStore) setName(ctx context.Context, r *skepv1.NameRequest) error {
	s.mu.Lock()
	connect := s.connect
	s.mu.Unlock()
	if connect == nil {
		return errors.New("this node is part of no swarm")
	}
	ctx, cancel := context.WithTimeout(ctx, attachTimeout)
	defer cancel()
	conn, done, err := connect(ctx)
	if err != nil {
		return err
	}
	_, err = skepv1.NewAttachmentsClient(conn).Name(ctx, r)
	code := status.Code(err)
	refused := code == codes.InvalidArgument || code == codes.ResourceExhausted
	done(err == nil || refused || code == codes.NotFound)
	switch {
	case err == nil:
		s.setRefusal(r.GetAttachmentId(), "")
	case refused:
		why := fmt.Sprintf("Other nodes cannot resolve container %s: %s", r.GetName(), status.Convert(err).Message())
		s.setRefusal(r.GetAttachmentId(), why)
	}
	return err
}

func (s *addressStore) setRefusal(attachmentID, why string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if a := s.attachments[attachmentID]; a != nil {
		a.refusal = why
	}
}

// warnings returns a sentence for each container with names that the managers have refused.
func (s *addressStore) warnings() (all []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range s.attachments {
		if a.refusal != "" && !a.Freed {
			all = append(all, a.refusal)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// holds reports whether an attachment must stay. One that was freed stays until it is released, because it may be
// reused. An unknown one may be the result of an allocation in progress.
func (s *addressStore) holds(attachmentID string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.attachments[attachmentID] != nil || s.taking > 0
}

// save writes the attachments to the file. s.mu is held.
func (s *addressStore) save() error {
	text, err := json.Marshal(s.attachments)
	if err == nil {
		err = durable.WriteFileNoSync(s.path, text)
	}
	return wrap("store the addresses of containers", err)
}

// releaseRetry is the pause before a failed release is tried again.
const releaseRetry = 2 * time.Second

// run releases freed attachments until ctx is done.
func (s *addressStore) run(ctx context.Context) {
	for {
		var again <-chan time.Time
		if !s.releaseFreed(ctx) {
			again = time.After(releaseRetry)
		}
		select {
		case <-s.freed:
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}

// beginRelease marks a freed attachment as being released, so that reuse does not return it.
// It returns false if the attachment is in use again.
func (s *addressStore) beginRelease(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	a := s.attachments[id]
	if a == nil || !a.Freed {
		return false
	}
	a.releasing = true
	return true
}

// releaseFreed releases all freed attachments. It returns false if one is left.
func (s *addressStore) releaseFreed(ctx context.Context) bool {
	s.mu.Lock()
	connect := s.connect
	var freed []string
	for id, a := range s.attachments {
		if a.Freed {
			freed = append(freed, id)
		}
	}
	s.mu.Unlock()
	if len(freed) == 0 || connect == nil {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, attachTimeout)
	defer cancel()
	conn, done, err := connect(ctx)
	if err != nil {
		return false
	}
	for _, id := range freed {
		if !s.beginRelease(id) {
			continue
		}
		_, err = swarmv1.NewResourceAllocatorClient(conn).DetachNetwork(ctx, &swarmv1.DetachNetworkRequest{AttachmentId: id})
		if code := status.Code(err); err != nil && code != codes.NotFound && code != codes.PermissionDenied {
			break
		}
		err = nil
		s.mu.Lock()
		delete(s.attachments, id)
		if err := s.save(); err != nil {
			s.log.Warn("cannot store that an address is released; it is released again after a restart", "err", err)
		}
		s.mu.Unlock()
	}
	done(err == nil)
	return err == nil
}
