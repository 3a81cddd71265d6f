package crash_test

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/raft"
	"github.com/skep/skep/internal/swarm/manager/raft/raftlog"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/transport/raftkeys"
	"github.com/skep/skep/test/crash/faultfs"
)

// manager is one of the three managers. It is restarted many times on the same disk.
type manager struct {
	name    string
	me      *swarmv1.RaftMember
	members []*swarmv1.RaftMember // as of the time when it joined
	disk    *faultfs.Disk
	folder  string // of the Raft log, on the disk
	keys    *keys
	random  *rand.Rand // only used by the goroutine of live
	network *network
	server  raft.Server
	swarm   *swarm
	now     atomic.Pointer[life]
	end     func() // ends the current life
}

// life is the time between two power cuts.
type life struct {
	store   *store.Store
	node    *raft.Node
	running sync.WaitGroup
	ended   chan struct{} // closed when the node has stopped
	err     error         // why the node stopped; written before ended is closed
}

// keys is a raftkeys.KeyStore that becomes read-only without power.
type keys struct {
	disk *faultfs.Disk
	mu   sync.Mutex
	keys raftkeys.Keys
}

func (k *keys) Keys() (raftkeys.Keys, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.keys, nil
}

func (k *keys) SetKeys(next raftkeys.Keys) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.disk.Off() {
		return errors.New("no power")
	}
	k.keys = next
	return nil
}

// sabotage schedules faults of the disk: eventually the power is cut, which closes the channel, and
// possibly another fault occurs before.
func (m *manager) sabotage() (down chan struct{}, failed *atomic.Bool) {
	down, failed = make(chan struct{}), &atomic.Bool{}
	errno := []syscall.Errno{0, syscall.ENOSPC, syscall.EIO, syscall.EROFS}[m.random.IntN(4)]
	only := []faultfs.Kind{faultfs.Write, faultfs.Sync, faultfs.Resize, faultfs.Create}[m.random.IntN(4)]
	failAt, cutAt, half := 1+m.random.IntN(100), 1+m.random.IntN(200), m.random.IntN(2) == 0
	count := 0
	m.disk.Inject(func(op faultfs.Op) faultfs.Fault {
		count++
		if count == cutAt {
			failed.Store(true)
			close(down)
			return faultfs.Fault{PowerOff: true}
		}
		if errno != 0 && count >= failAt && op.Kind == only {
			fault := faultfs.Fault{Errno: errno, Half: half}
			errno = 0
			failed.Store(true)
			return fault
		}
		return faultfs.Fault{}
	})
	return down, failed
}

// live restarts the manager after each power cut until ctx is done. The last life continues on a
// working disk.
func (m *manager) live(ctx context.Context, t *testing.T) {
	for ctx.Err() == nil && !t.Failed() {
		m.powerCut()
		down, failed := m.sabotage()
		if err := m.boot(m.random.IntN(4) == 0); err != nil {
			if !failed.Load() {
				t.Errorf("%s does not restart: %v", m.name, err)
			}
			continue
		}
		select {
		case <-down:
		case <-m.now.Load().ended:
			if !failed.Load() {
				t.Errorf("%s stopped unexpectedly: %v", m.name, m.now.Load().err)
			}
		case <-ctx.Done():
		}
	}
	m.powerCut()
	if err := m.boot(false); err != nil {
		t.Errorf("%s does not restart: %v", m.name, err)
	}
}

// powerCut ends all goroutines of the manager and restores the data that its disk has kept.
func (m *manager) powerCut() {
	m.network.cut(m.name)
	m.disk.PowerOff()
	if m.end != nil {
		m.end()
	}
	m.end = nil
	m.disk.PowerOn()
	m.swarm.cuts.Add(1)
	m.swarm.changed()
}

// boot starts the manager with the data on its disk.
func (m *manager) boot(rotateKey bool) error {
	log, state, err := raftlog.Open(m.log())
	if err != nil {
		return err
	}
	if err := m.run(log, state, false); err != nil {
		return err
	}
	if rotateKey {
		// Errors are caused by the disk; the next Open must handle the result.
		m.now.Load().running.Go(func() { log.RotateKey() })
	}
	return nil
}

func (m *manager) log() raftlog.Config {
	return raftlog.Config{Dir: m.disk.Path + "/" + m.folder, Keys: m.keys, Logger: slog.New(slog.DiscardHandler)}
}

func (m *manager) run(log *raftlog.Log, state *raftlog.State, found bool) error {
	l := &life{store: store.New(), ended: make(chan struct{})}
	var err error
	l.node, err = raft.New(raft.Config{
		Me: m.me, Members: m.members, Log: log, State: state, Found: found, Store: l.store,
		Dial: m.network.dialer(m.name), Tick: tick, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		log.Close()
		return err
	}
	m.server.Attach(l.node)
	m.network.mend(m.name)
	m.now.Store(l)
	ctx, stop := context.WithCancel(context.Background())
	l.running.Go(func() {
		l.err = l.node.Run(ctx)
		close(l.ended)
	})
	l.running.Go(func() {
		for leads := range l.node.Leadership() {
			m.swarm.lead(l, leads)
		}
		m.swarm.lead(l, false)
	})
	m.end = func() {
		stop()
		l.running.Wait()
		m.server.Attach(nil)
		log.Close()
	}
	return nil
}
