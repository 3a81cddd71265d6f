package skeplabel

import (
	"strconv"
	"strings"
)

// IsPolled reports whether a service has the labels with which Traefik sends requests to the
// addresses of its tasks. Traefik polls for these addresses, so it learns late that a task stops.
// It ignores the letter case of labels.
func IsPolled(labels map[string]string) bool {
	polled := false
	for name, value := range labels {
		name = strings.ToLower(name)
		on, err := strconv.ParseBool(value)
		switch name {
		case "traefik.enable":
			if err == nil && !on {
				return false
			}
		case "traefik.swarm.lbswarm", "traefik.docker.lbswarm":
			if on {
				return false // Traefik uses the virtual IP
			}
		}
		polled = polled || strings.HasPrefix(name, "traefik.")
	}
	return polled
}
