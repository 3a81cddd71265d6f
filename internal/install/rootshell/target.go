package rootshell

import (
	"fmt"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
)

// Target is an account on a machine. What it leaves out comes from ssh's configuration.
type Target struct {
	User string
	Host string
	Port uint16
}

// Older versions of ssh put these names into the commands of their configuration without quoting them.
var (
	userName = regexp.MustCompile(`^\w[\w.-]*$`)
	hostName = regexp.MustCompile(`^\w[\w.-]*$`)
)

// ParseTarget parses [ssh://][USER@]HOST[:PORT]. An IPv6 address needs brackets only before a port.
func ParseTarget(text string) (Target, error) {
	invalid := fmt.Errorf("%q is not [USER@]HOST[:PORT], with letters, digits and ._- in the names", text)
	var t Target
	rest := strings.TrimPrefix(text, "ssh://")
	if user, host, hasUser := strings.Cut(rest, "@"); hasUser {
		if !userName.MatchString(user) {
			return Target{}, invalid
		}
		t.User = user
		rest = host
	}
	if colon := strings.LastIndex(rest, ":"); colon >= 0 && !isIPv6(rest) {
		port, err := strconv.ParseUint(rest[colon+1:], 10, 16)
		if err != nil || port == 0 {
			return Target{}, invalid
		}
		t.Port = uint16(port)
		rest = rest[:colon]
	}
	if !isIPv6(rest) && !hostName.MatchString(rest) {
		return Target{}, invalid
	}
	t.Host = withoutBrackets(rest)
	return t, nil
}

func withoutBrackets(host string) string {
	if strings.HasPrefix(host, "[") && strings.HasSuffix(host, "]") {
		return host[1 : len(host)-1]
	}
	return host
}

func isIPv6(host string) bool {
	address, err := netip.ParseAddr(withoutBrackets(host))
	return err == nil && address.Is6() && address.Zone() == ""
}

// String returns the target in the form that ParseTarget reads.
func (t Target) String() string {
	text := t.Host
	if strings.Contains(text, ":") {
		text = "[" + text + "]"
	}
	if t.User != "" {
		text = t.User + "@" + text
	}
	if t.Port != 0 {
		text += ":" + strconv.Itoa(int(t.Port))
	}
	return text
}

// URL returns the target as the host of a docker context.
func (t Target) URL() string { return "ssh://" + t.String() }

// arguments returns the last arguments of ssh before the command.
func (t Target) arguments() []string {
	var arguments []string
	if t.User != "" {
		arguments = append(arguments, "-l", t.User)
	}
	if t.Port != 0 {
		arguments = append(arguments, "-p", strconv.Itoa(int(t.Port)))
	}
	return append(arguments, "--", t.Host)
}
