// Package template expands templates such as "{{.Task.Slot}}" in service specs for each task: in
// environment variables, hostnames, mounts, and in secrets and configs with a templating driver.
// It is PURE.
//
// Templates use Go's syntax. They are written by users of the swarm and executed on all of its
// nodes. So they can only access the fields of [Context], and their effort and output are
// limited by a [Budget].
package template
