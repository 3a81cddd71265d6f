package firewall

import (
	"slices"
	"strconv"
	"strings"

	"github.com/skep/skep/internal/swarm/network/loadbalancer"
)

const (
	// userChain and engineChain are chains of the engine. Engines before 28 have no DOCKER-FORWARD, and drop
	// nothing before FORWARD ends.
	userChain, engineChain = "DOCKER-USER", "DOCKER-FORWARD"
	// userJump and engineJump are rules of the engine in FORWARD, as iptables -S prints them.
	userJump   = "-A FORWARD -j " + userChain
	engineJump = "-A FORWARD -j " + engineChain

	comment = "skep: published ports"
	// guardComment must not contain comment: earlier releases would try to delete the guard as their own rule.
	guardComment = "skep: user rules first"
)

// rule returns the rule that accepts marked connections. Other programs may use the same bit
// of the mark, so the rule also asks for a changed destination.
func rule() []string { return slices.Concat(isTranslated(), oldRule()) }

// guardRule returns the rule that sends the same connections through DOCKER-USER. It is needed only where rule
// must come before the engine's own jump to that chain, and would accept what users forbid.
func guardRule() []string { return slices.Concat(isTranslated(), markedRule(guardComment, userChain)) }

func isTranslated() []string { return []string{"-m", "conntrack", "--ctstate", "DNAT"} }

func markedRule(text, target string) []string {
	mark := strconv.Itoa(loadbalancer.MarkPublished)
	return []string{"-m", "connmark", "--mark", mark + "/" + mark, "-m", "comment", "--comment", text, "-j", target}
}

// repair returns the arguments of the iptables commands that move skep's rules to their place, given the output
// of iptables -S. It returns nothing if they are there. It never changes the rules of other programs.
//
// The place is before the first jump to DOCKER-FORWARD, and after one to DOCKER-USER.
func repair(listing string) [][]string {
	c := parseForward(listing)
	if !c.acceptsInPlace() {
		return append(c.deleteRules(), c.insertRules()...)
	}
	if c.needsGuard() {
		return nil
	}
	return c.deleteGuards()
}

// forwardChain is the layout of FORWARD. A place is the number of other programs' rules before a rule.
type forwardChain struct {
	user, engine int  // the places of the first jumps to these chains; -1 if there is none
	hasUserChain bool // DOCKER-USER exists
	accepts      []acceptRule
	guards       int // how many there are
}

// acceptRule is an occurrence of rule or oldRule.
type acceptRule struct {
	args    []string
	place   int
	guarded bool // a guard comes before it
}

func parseForward(listing string) forwardChain {
	c := forwardChain{user: -1, engine: -1}
	place := 0
	for line := range strings.Lines(listing) {
		line = strings.TrimSpace(line)
		if line == "-N "+userChain || strings.HasSuffix(line, " -j "+userChain) {
			c.hasUserChain = true
		}
		switch {
		case !strings.HasPrefix(line, "-A FORWARD "):
		case strings.Contains(line, guardComment):
			c.guards++
		case strings.Contains(line, comment):
			r := acceptRule{args: rule(), place: place, guarded: c.guards > 0}
			if !strings.Contains(line, "--ctstate DNAT") {
				r.args = oldRule()
			}
			c.accepts = append(c.accepts, r)
		default:
			if c.user < 0 && line == userJump {
				c.user = place
			}
			if c.engine < 0 && strings.HasSuffix(line, " "+engineChain) { // also a jump for only some packets
				c.engine = place
			}
			place++
		}
	}
	return c
}

// needsGuard reports whether connections reach DOCKER-FORWARD without having passed DOCKER-USER.
func (c forwardChain) needsGuard() bool {
	return c.hasUserChain && c.engine >= 0 && (c.user < 0 || c.user > c.engine)
}

// acceptsInPlace reports whether the chain has rule once, and at a right place.
func (c forwardChain) acceptsInPlace() bool {
	if len(c.accepts) != 1 || !slices.Equal(c.accepts[0].args, rule()) {
		return false
	}
	r := c.accepts[0]
	switch {
	case c.engine < 0:
		return true
	case r.place > c.engine:
		return false
	case c.needsGuard():
		return r.guarded && c.guards == 1
	}
	return r.place > c.user
}

// deleteRules returns the commands that delete all rules of skep. The guards go last, so that no connection
// bypasses DOCKER-USER.
func (c forwardChain) deleteRules() (commands [][]string) {
	for _, r := range c.accepts {
		commands = append(commands, command("-D", r.args...))
	}
	return append(commands, c.deleteGuards()...)
}

func (c forwardChain) deleteGuards() (commands [][]string) {
	for range c.guards {
		commands = append(commands, command("-D", guardRule()...))
	}
	return commands
}

// insertRules returns the commands that add skep's rules to the chain without any of them.
func (c forwardChain) insertRules() [][]string {
	insert := func(place int, args []string) []string {
		return append(command("-I", strconv.Itoa(place+1)), args...)
	}
	switch {
	case c.engine < 0:
		return [][]string{command("-A", rule()...)}
	case c.needsGuard():
		return [][]string{insert(c.engine, guardRule()), insert(c.engine+1, rule())}
	}
	return [][]string{insert(c.engine, rule())}
}

func command(action string, args ...string) []string {
	return append([]string{action, "FORWARD"}, args...)
}
