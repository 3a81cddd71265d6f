// Package managers puts the load of thousands of nodes on the managers of a swarm, skep's or Docker
// Engine's own, and measures them.
//
//	skep-bench load -H unix:///run/skep.sock -nodes 500 -tasks 20000
//	sudo skep-bench compare -nodes 500 -tasks 20000 -runs 3
//	sudo skep-bench compare -against $(scripts/released.sh v0.1.0)
//	sudo skep-bench growth -only skep
//	skep-bench timing -H unix:///run/docker.sock -image hello:1
//
// The nodes are simulated: they join with a token and use the real protocol, but their tasks
// only exist in memory. load uses existing managers. compare and growth start managers of both
// kinds, one after the other, in a lab that they remove. timing measures on a real engine how
// long simulated tasks should take; without its result, they start at once.
//
// Each service is in an overlay network, and every tenth publishes a port. With skep, the nodes follow their
// networks, and each task has a container on a simulated engine, which all managers follow. Docker's managers
// do neither. -bare leaves all of that out. For load, give Docker an ingress network with an address for each
// node and each task with a port, as compare and growth do.
//
// After the nodes have joined, -steps selects what is measured:
//
//	latency create is repeated until a client has sent 1,000 requests, 40 a second, while tasks start
//	create  services are created until all tasks run, while a client sends API requests
//	rest    the managers are idle
//	scale   a service gets twice as many tasks
//	update  all tasks of a service are replaced, a tenth of them at a time
//	rotate  docker swarm ca --rotate, until all nodes have new certificates
//	remove  half of the services are removed
//	lose    every twentieth node fails, until its tasks run elsewhere
//	reset   all connections of nodes break at once, until a new global service runs everywhere
//	kill    the leader of three managers is killed, until another one accepts a config
//	list    docker ps -a at a skep manager that is not the leader
//
// Memory and processor time are those of dockerd or skep daemon, without containerd, or the idle
// engine next to skep. Network traffic is that of the device between nodes and managers, with all
// headers.
package managers
