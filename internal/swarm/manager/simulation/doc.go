// Package simulation contains only tests. They simulate whole swarms for some minutes of virtual
// time each, some hundreds of them in a minute. Three managers share a simulated Raft log, in which
// leaders fail and the outcome of proposals may stay unknown. The leader runs the real orchestrator,
// scheduler, allocator, volume controller and dispatcher. Nodes run the real agent with a simulated
// engine, which keeps running when the agent stops, over connections that are slow, break or lose messages.
//
// A seed determines the events: users create, change, scale, roll back and remove services with
// good and bad images; nodes are drained, disconnected, switched off and come back; agents and
// engines stop; pulls are slow or fail; tasks fail; leaders change. Then the faults stop, and the swarm must reach
// its desired state, and finally be empty.
//
// With the overlay of internal/testing/repeatable, which the Makefile uses, a seed leads to the same run each
// time, alone or among others. With plain go test, it leads to nearly the same run. If the code or the version
// of Go changes, a seed may lead to another run.
//
//	make test-simulation              the first 50 seeds, and those in testdata
//	make simulate ARGS='-seed 2403'   one run, with its transcript
//	SKEP_TEST_LONG=1 make simulate    10,000 new runs
//	make simulate ARGS='-only-volumes -first 1000 -lives 5000'
//
// In half of the lives, the dispatcher holds back bursts of tasks after the first message.
//
// For make bench-check, latency_test.go measures latency in a large swarm without faults.
//
// # Combinations
//
// In combined lives, each service draws all labels, update settings and scarce resources independently, and users
// change them at any time, also ports and the data of a config. Images answer at once, late or never. Users deploy a
// stack, and its services arrive in any order.
// Sometimes nothing happens for a minute, so that services scale, tasks move and jobs become due.
//
// # Volumes
//
// Each machine has a disk with volumes, to which containers append. Managers see the disks through caches
// that lag. Their requests may arrive after a leader change, and may take effect although the answer is lost.
//
// Services and jobs have volumes of their own, one for each slot, or read or write those of another service. Some
// volumes are filled beforehand, by a container that may go on running, or are too large to move by themselves. Users
// change constraints and volume policies, scale to zero and across one replica, create services again, move volumes,
// cancel moves, give data up, choose other copies, and remove nodes that later return. They prune and remove volumes,
// also on the engine itself, unmount disks, and restore the records of a backup. Power cuts of the source, the target
// and the leader are aimed at each phase of a move; with -v, the test prints how often they hit.
//
// Single files, network storage and nodes without tokens are not simulated. No copy is taken away in the moment before
// the managers have its token, and no disk is mounted over what an unfinished move has installed.
//
// A third of the new lives have these events. The files in testdata have the seeds that have found faults, each for
// one kind of life. Repeat them with -volumes and -combined.
//
// # Stacks
//
// In lives of their own, two stacks with standbys have volumes, directories and anonymous volumes. Users add services,
// move data, drain homes, and fail over from homes that are off or cut off. After each transaction, a stack has one home.
// A failover installs the data of one round, with each write from before its time, and keeps the former home as an
// older copy. The newest standby of a volume is not removed, and each stack ends up with one standby of all its data.
//
// Users also import and restore the data of a stack, while power cuts and elections are aimed at each phase. Each of these
// operations ends. Either all data is that of the archive, and the records name the former data as older copies, or nothing has
// changed. No task starts on a part of the new data, even if a user deploys meanwhile.
//
//	make simulate ARGS='-test.run TestStacks -first 1000 -stack-lives 300'
//
// # Automatic failovers
//
// In other lives, a stack has skep.failover=auto. Nodes run the real lease.Keeper, with fences that close without it, and
// the leader runs the failover controller. Once a second, clients write to each task that has started and has no closed
// fence, on whichever side of a cut. A life has two episodes: a single fault with a known result, or several faults that
// are aimed at the states of a lease, the phases of a move, a start or a deploy. The rules are those of
// docs/design/failover.md:
//
//  1. No task can serve data that has its home elsewhere, unless a user has failed over without a held lease.
//  2. No client misses an answer because of an election, a restart of skep or a cut of up to 20 seconds, the loss of the
//     standby, a hanging disk of the standby or of a manager, or the loss of the managers by both nodes. A home that was not
//     replaced goes on with the same tasks.
//  3. A drain or a shutdown loses no write, and interrupts for at most 15 seconds.
//  4. The leader switches to no copy that lacks more writes than it has announced, that is damaged, or that lacks a volume
//     to which its tasks have written. It does switch after a power cut of all machines.
//  5. Each acknowledged write ends up in the current data, or in a copy that the record of a failover names.
//  6. The stack leaves a home with a broken disk, and one that keeps losing its network.
//
// The loss of the home interrupts for at most 90 seconds. After each episode, all data gets a held lease again.
//
// All clocks run at one rate, and managers have machines of their own. A skep that hangs is cut off and changes no
// fence, but its timers go on.
//
//	make simulate ARGS='-test.run TestFailover -first 1000 -failover-lives 300'
//
// # Forecasts
//
// In these lives, up to five nodes run several stacks with reservations, constraints, ports of machines, built images, global
// services and an order of starts. A node may be down already. The forecast is read, and a machine is switched off in the same
// moment. Each stack must then go on, return within the announced outage and loss, or stay down, as its answer has said. Only an
// answer that calls its obstacle pending may be too gloomy.
//
//	make simulate ARGS='-test.run TestForecast -first 1000 -forecast-lives 2000'
//
// # Verdicts
//
// In these lives, stacks may lack data, have only jobs or a global service, share a volume, or never become ready. Users stop,
// start and scale their services, break them, save, test and restore snapshots, move data and fail over. After each command, the
// status, the doctor, the plan, the list of volumes and the metrics must agree with the verdict. Then the log of a manager or the
// disk of a standby may hang for two minutes, and a machine is switched off, with the checks of a forecast.
//
// Only a task that is ready and has the current data counts as serving. A stack whose verdict is good leaves no data of an idle
// service on the lost machine.
//
//	make simulate ARGS='-test.run TestVerdict -first 1000 -verdict-lives 500'
//
// # Invariants
//
// In each slot of a service (for global services: on each node), one container runs at a time.
// Another one may run beside it only if
//
//   - the service's update or rollback starts the new task first: then two,
//   - the node of one of them was considered down, or removed, while it had the task: the task could
//     not be stopped, and the other one replaced it,
//   - an automatic failover has taken the data of the old task, which is fenced,
//   - the scheduler evicted the old task because its node no longer suits the service,
//   - the old task was asked to stop more than a minute ago and has not.
//
// A container is stopped, or removed while it runs, only if its task was asked to stop, has ended
// according to the managers, or was removed. That holds through restarts of agents, lost
// connections and leader changes.
//
// A running task on a node that is down is given up only when another task of its slot has started, or its data has
// another home. No replacement starts beside it on that node.
//
// An update never replaces more working tasks at a time than its parallelism allows, and none while
// it is paused. With start-first, the new task has been running before the old one is asked to stop,
// unless the old one has something scarce that the new one needs, or a volume of its own. A slot no longer
// counts as being updated once a user has removed its old task.
//
// An update stops a running task only when another task of its slot is prepared, or the task must leave its node.
//
// A task that answers is not stopped for one that does not: in a start-first update, in a drain of a start-first
// service, or in a move. A start-first update ends unless its task fits nowhere even without the old one. An update
// completes only when its tasks answer, unless it tolerates failures.
//
// Unless an update has failed, each task ends up with the ports and the config's data that its service has.
//
// A paused update stays paused until a user changes the service. The autoscaler changes only the number of replicas,
// and reaches the number that the load needs. A service with skep.rebalance ends up spread evenly.
//
// A job runs once for each due time, and at no other. No task gets a node before what it waits for is ready, and
// after a deployment that means the new version. The previous version serves while the new one waits for its job.
//
// A failed task is replaced no more often than its restart policy allows, even if the leader
// changes. The count starts at zero with a new spec, and in a slot that was removed and comes back.
//
// No address of a network and no port of a node is allocated to two tasks at a time, and no node
// gets more tasks than it has memory for. A successor that waits for the end of a task may share its ports
// and memory.
//
// The data of volumes follows five rules:
//
//  1. A task that belongs at the home starts only on a copy with all that such tasks have written there.
//  2. Readers, sole writers, first replicas and those with skep.shared-data belong at the home, unless their service
//     is global or has the policy leave. They start nowhere else, and do not go on running at a former home.
//  3. A home with data changes only by a move, a user's command or the policy leave. After a give-up, the next home
//     has none of the old data. No reader causes a move that interrupts a writer.
//  4. Without a record, and after a restore, the managers pass over no data on a node that is up. No writer starts on
//     an adopted copy while a container that is no task writes to it.
//  5. A prune deletes no volume that a service names.
//
// Two tasks of a sole writer never write to one copy at a time, unless it has the label skep.shared-data.
//
// When a move ends, one copy is current, and it has every write. A move replaces only data that the moved
// copy includes, unless the user has allowed more.
//
// Once there are no more faults, all moves end and the records of volumes stop changing. Each replica runs,
// or waits with a reason that the disks and nodes bear out.
//
// Once a service is removed and there are no more faults, none of its tasks is left, neither in the
// store nor on an engine; and no goroutine is left of any component that has stopped.
package simulation
