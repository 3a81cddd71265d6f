// Package sandbox opens connections inside the network namespace of a container.
package sandbox
