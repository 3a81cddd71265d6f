// Package usertest adds users to the swarm of a lab, and provides docker, skep and an HTTP client for each.
package usertest
