package dispatcher_test

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"google.golang.org/grpc"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent"
	"github.com/skep/skep/internal/swarm/agent/executor/sim"
	"github.com/skep/skep/internal/swarm/manager/dispatcher"
	"github.com/skep/skep/internal/swarm/manager/logbroker"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// identity returns a certificate for a node.
func identity(t *testing.T, root *ca.Root, nodeID string) *ca.Identity {
	t.Helper()
	csr, key, err := ca.NewRequest()
	if err != nil {
		t.Fatal(err)
	}
	chain, err := root.Sign(csr, ca.Subject{NodeID: nodeID, ClusterID: "c", Role: swarmv1.NodeRole_WORKER}, 0)
	if err != nil {
		t.Fatal(err)
	}
	identity, err := ca.NewIdentity(chain, key, root.Bundle())
	if err != nil {
		t.Fatal(err)
	}
	return identity
}

// startAgent runs a real agent with a simulated engine, connected like the manager's own.
func startAgent(t *testing.T, d *dispatcher.Dispatcher, logs *logbroker.Broker, id *ca.Identity) *sim.Executor {
	t.Helper()
	server := rpc.NewLocalServer(rpc.ServerConfig{Identity: id})
	swarmv1.RegisterDispatcherServer(server, d)
	swarmv1.RegisterLogBrokerServer(server, logs)
	pipe, exec := rpc.NewPipe(), sim.New(sim.Timing{})
	a := agent.New(agent.Config{
		Connect: func(context.Context) (*grpc.ClientConn, func(bool), error) {
			conn, err := pipe.Connect()
			return conn, func(bool) { _ = conn.Close() }, err
		},
		Describe: func(context.Context) (*swarmv1.NodeDescription, error) {
			return &swarmv1.NodeDescription{Hostname: id.Subject().NodeID}, nil
		},
		Messages: func(*swarmv1.SessionMessage) {},
		Executor: exec,
	})
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = server.Serve(pipe) })
	running.Go(func() { _ = a.Run(ctx) })
	t.Cleanup(func() { cancel(); server.Stop(); running.Wait() })
	return exec
}

// readLogs counts the log lines of the tasks on the given nodes.
func readLogs(logs *logbroker.Broker, nodeIDs ...string) (lines int, err error) {
	reader := call("m", func(s *stream[swarmv1.SubscribeLogsMessage]) error {
		return logs.SubscribeLogs(&swarmv1.SubscribeLogsRequest{Selector: &swarmv1.LogSelector{NodeIds: nodeIDs}}, s)
	})
	for {
		select {
		case m := <-reader.sent:
			lines += len(m.GetMessages())
		case err := <-reader.ended:
			for len(reader.sent) > 0 {
				lines += len((<-reader.sent).GetMessages())
			}
			return lines, err
		}
	}
}

func TestDispatcher_runsTasksOnAgentsOverChangesOfTheLeader(t *testing.T) {
	const nodes, tasks = 5, 40
	s := swarmWithoutTimeouts(t)
	d := dispatcher.New(dispatcher.Config{Store: s, Members: members})
	stop := run(t, d)
	defer func() { stop() }()
	logs := logbroker.New(logbroker.Config{Store: s})
	defer run(t, logs)()
	root, err := ca.CreateRoot()
	if err != nil {
		t.Fatal(err)
	}
	var engines []*sim.Executor
	for i := range nodes {
		if i > 1 {
			create(t, s, &swarmv1.Node{Id: fmt.Sprint("n", i)})
		}
		engines = append(engines, startAgent(t, d, logs, identity(t, root, fmt.Sprint("n", i))))
	}
	create(t, s, secret("s")...)
	write(t, s, func(tx *store.Tx) error {
		large := store.Copy(tx.Configs.Get("of s"))
		large.Spec = &swarmv1.ConfigSpec{Annotations: large.Spec.GetAnnotations(), Data: make([]byte, 900<<10)}
		return tx.Update(large)
	})
	all := func(state swarmv1.TaskState) func(*store.View) bool {
		return func(v *store.View) bool {
			for t := range v.Tasks.All() {
				if t.GetStatus().GetState() != state {
					return false
				}
			}
			return true
		}
	}
	for part := range 3 {
		write(t, s, func(tx *store.Tx) error {
			for i := range nodes * tasks {
				if err := tx.Create(task(fmt.Sprint(part, "-", i), fmt.Sprint("n", i%nodes), assigned, "s")); err != nil {
					return err
				}
			}
			return nil
		})
		stop() // while statuses are still queued
		stop = run(t, d)
		await(t, s, all(running))
	}
	if lines, err := readLogs(logs, "n0", "n1", "n2", "n3", "n4"); lines != 3*nodes*tasks || err != nil {
		t.Errorf("got %d log lines (%v), want %d", lines, err, 3*nodes*tasks)
	}
	write(t, s, func(tx *store.Tx) error {
		for old := range tx.Tasks.All() {
			n := store.Copy(old)
			n.DesiredState = swarmv1.TaskState_REMOVE
			if err := tx.Update(n); err != nil {
				return err
			}
		}
		return nil
	})
	await(t, s, all(shutdown))
	for i, e := range engines {
		if n := len(e.Running()); n > 0 {
			t.Errorf("%d tasks still run on node %d", n, i)
		}
	}
}
