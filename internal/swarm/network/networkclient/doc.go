// Package networkclient keeps a node's copy of the members of its networks and their locations. It
// receives updates from one manager, and switches to another one when these stop. The last
// known state stays in use while no manager can be reached, and is restored after a restart.
package networkclient
