package election

import (
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
)

// maxAddress is the maximum length of a DNS name with a port.
const maxAddress = 253 + len(":65535")

// CheckAddress validates the address of a manager. It comes from the command line or from a store
// that other programs can write to, and users' requests are sent there.
func CheckAddress(address string) error {
	if len(address) > maxAddress {
		return fmt.Errorf("the address of a manager has %d characters; the maximum is %d", len(address), maxAddress)
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return fmt.Errorf("%q is not the address of a manager: use HOST:PORT", address)
	}
	if strings.HasPrefix(address, "[") && !strings.Contains(host, ":") {
		return fmt.Errorf("%q is not the address of a manager: brackets are for IPv6 addresses", address)
	}
	if err := checkHost(host); err != nil {
		return fmt.Errorf("%q is not the address of a manager: %w", address, err)
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 || port[0] == '0' {
		return fmt.Errorf("%q is not the address of a manager: its port must be a number from 1 to 65535", address)
	}
	return nil
}

// checkHost accepts names and IP addresses, including IPv6 with a zone.
func checkHost(host string) error {
	if host == "" {
		return errors.New("the host is empty or unspecified")
	}
	if ip, zone, zoned := strings.Cut(host, "%"); strings.Contains(host, ":") {
		if net.ParseIP(ip) == nil || zoned && !isName(zone) {
			return errors.New("the host is not an IPv6 address")
		}
		return nil
	}
	if !isName(host) {
		return errors.New("a host may only contain letters, digits, dots, dashes and underscores")
	}
	return nil
}

func isName(s string) bool {
	return s != "" && !strings.ContainsFunc(s, func(r rune) bool {
		switch {
		case r >= 'a' && r <= 'z', r >= 'A' && r <= 'Z', r >= '0' && r <= '9', r == '.', r == '-', r == '_':
			return false
		}
		return true
	})
}
