// Package network connects the containers of a node to the swarm's networks. Containers reach
// each other across all nodes by addresses and names from the replicated state of the swarm:
//
//   - networkclient receives the members of networks and their locations from a manager,
//   - driver creates bridges and VXLAN tunnels, as a network plugin of the engine,
//   - dns is the DNS server of containers,
//   - loadbalancer balances the load on virtual IPs of services and on published ports,
//   - firewall makes the engine's firewall rules accept traffic to published ports,
//   - wireguard encrypts traffic between nodes with WireGuard.
//
// A [DataPlane] connects them: it writes updates from the managers to the kernel's tables and to
// the DNS server, and sets up each container that joins a network before the container starts.
// The kernel's configuration stays in place when this process ends.
package network
