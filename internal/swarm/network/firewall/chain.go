package firewall

import (
	"slices"
	"strconv"
	"strings"

	"github.com/skep/skep/internal/swarm/network/loadbalancer"
)

const (
	// userJump and enginesJump are rules of the engine in FORWARD, as iptables -S prints
	// them. Engines before 28 have no DOCKER-FORWARD, and drop nothing before the chain ends.
	userJump   = "-A FORWARD -j DOCKER-USER"
	engineJump = "-A FORWARD -j DOCKER-FORWARD"

	comment = "skep: published ports"
)

// rule returns the rule that accepts marked connections. Other programs may use the same bit
// of the mark, so the rule also asks for a changed destination.
func rule() []string { return append([]string{"-m", "conntrack", "--ctstate", "DNAT"}, oldRule()...) }

// oldRule returns the rule that earlier versions of skep appended.
func oldRule() []string {
	mark := strconv.Itoa(loadbalancer.MarkPublished)
	return []string{"-m", "connmark", "--mark", mark + "/" + mark, "-m", "comment", "--comment", comment, "-j", "ACCEPT"}
}

// repair returns the arguments of the iptables commands that move the rule to its place, given
// the output of iptables -S FORWARD. It returns nothing if the rule is there.
//
// While an engine starts, DOCKER-FORWARD briefly comes before DOCKER-USER. The rule is not
// moved then: before both, it would accept what users forbid.
func repair(listing string) (commands [][]string) {
	var others []string // the rules without those of skep
	var places []int    // for each rule of skep, how many others come before it
	outdated := false
	for line := range strings.Lines(listing) {
		switch line = strings.TrimSpace(line); {
		case !strings.HasPrefix(line, "-A "): // the policy
		case !strings.Contains(line, comment):
			others = append(others, line)
		default:
			places = append(places, len(others))
			remove := rule()
			if !strings.Contains(line, "--ctstate DNAT") {
				remove, outdated = oldRule(), true
			}
			commands = append(commands, append([]string{"-D", "FORWARD"}, remove...))
		}
	}
	users, engines := slices.Index(others, userJump), slices.Index(others, engineJump)
	ordered := users >= 0 && users < engines
	if len(places) == 1 && !outdated && (!ordered || users < places[0] && places[0] <= engines) {
		return nil
	}
	if !ordered {
		return append(commands, append([]string{"-A", "FORWARD"}, rule()...))
	}
	return append(commands, append([]string{"-I", "FORWARD", strconv.Itoa(engines + 1)}, rule()...))
}
