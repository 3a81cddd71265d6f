package servicename

import (
	"crypto/sha256"
	"fmt"
	"strings"
)

// ReplicaHostname returns the template of the host name that skep deploy gives the replicas of a service, such as
// shop-web-1 for the first one of shop_web. The result must never change: deploys would restart these services.
func ReplicaHostname(service string) string {
	// A label of DNS has up to 63 characters. In a global service, the slot is a node's ID, which has 25.
	const maxPrefix = 63 - len("-") - 25
	prefix := strings.ToLower(strings.NewReplacer("_", "-", ".", "-").Replace(service))
	if len(prefix) > maxPrefix {
		sum := sha256.Sum256([]byte(service))
		suffix := fmt.Sprintf("-%x", sum[:3])
		prefix = prefix[:maxPrefix-len(suffix)] + suffix
	}
	return prefix + "-{{.Task.Slot}}"
}
