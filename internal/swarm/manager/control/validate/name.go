package validate

import (
	"regexp"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

var (
	dnsName  = regexp.MustCompile(`^[a-zA-Z0-9](?:[-_]*[A-Za-z0-9]+)*$`)
	fileName = regexp.MustCompile(`^[a-zA-Z0-9]+(?:[a-zA-Z0-9-_.]*[a-zA-Z0-9])?$`)
)

// DNSName validates the name of a service or network, which other containers resolve.
func DNSName(name string) error {
	switch {
	case name == "":
		return invalid("name must be provided")
	case !dnsName.MatchString(name):
		return invalid("name must be valid as a DNS name component")
	case len(name) > 63:
		return invalid("name must be 63 characters or fewer")
	}
	return nil
}

// FileName validates the name of a secret or config, which containers see as a file.
func FileName(name string) error {
	switch {
	case name == "":
		return invalid("name must be provided")
	case len(name) > 64, !fileName.MatchString(name):
		return invalid("invalid name, only 64 [a-zA-Z0-9-_.] characters allowed, and the start and end character must be [a-zA-Z0-9]")
	}
	return nil
}

// nonEmptyName validates a name that is used neither in DNS nor as a file.
func nonEmptyName(a *swarmv1.Annotations) error {
	if a.GetName() == "" {
		return invalid("name must be provided")
	}
	return nil
}
