// Package constraint parses the placement constraints of services, such as
// node.labels.disk==ssd, and matches them against nodes. It consists of pure functions.
//
// The syntax is that of Docker's services: KEY==VALUE or KEY!=VALUE. Comparisons ignore case,
// except for label names. Attributes that a node does not have are "".
//
// There are two differences from Docker. Constraints that can never be satisfied, such as those
// with an unknown key, are rejected, instead of leaving tasks pending. And amd64 equals x86_64,
// as arm64 equals aarch64, whichever name an engine reports.
package constraint

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/containerd/errdefs"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

const (
	equal    = "=="
	notEqual = "!="

	nodeLabels   = "node.labels."
	engineLabels = "engine.labels."

	keys = "node.id, node.hostname, node.ip, node.role, node.platform.os, node.platform.arch, node.labels.NAME or engine.labels.NAME"
)

// Set is a set of constraints that a node must satisfy. Every node satisfies the empty set. A
// Set is immutable.
type Set struct {
	tests []test
	// broken is set if parsing has failed. No node satisfies a broken set.
	broken bool
}

// test is a single constraint.
type test struct {
	of    func(n *swarmv1.Node) string
	value string
	// network replaces value for node.ip.
	network netip.Prefix
	not     bool
	// own is set for attributes that are specific to one node.
	own bool
}

// Parse parses constraints. Errors are written for users, and their kind is invalid argument. No
// node satisfies the set returned with an error.
func Parse(expressions []string) (Set, error) {
	if len(expressions) == 0 {
		return Set{}, nil
	}
	s := Set{tests: make([]test, len(expressions))}
	for i, e := range expressions {
		var err error
		if s.tests[i], err = parse(e); err != nil {
			return Set{broken: true}, fmt.Errorf("constraint %q: %w: %w", e, err, errdefs.ErrInvalidArgument)
		}
	}
	return s, nil
}

// OfTask is like Parse for the constraints of a task, including the one that follows from its other settings: only
// managers have the socket that shows all nodes.
func OfTask(spec *swarmv1.TaskSpec) (Set, error) { return Parse(Expressions(spec)) }

// Expressions returns the text of the constraints that OfTask parses.
func Expressions(spec *swarmv1.TaskSpec) []string {
	expressions := spec.GetPlacement().GetConstraints()
	if skeplabel.WantsClusterSocket(spec) {
		expressions = append(slices.Clip(expressions), "node.role==manager")
	}
	return expressions
}

// Match reports whether a node satisfies all constraints.
func (s Set) Match(n *swarmv1.Node) bool {
	if s.broken {
		return false
	}
	for i := range s.tests {
		if t := &s.tests[i]; t.holds(n) == t.not {
			return false
		}
	}
	return true
}

// Split splits the set into constraints with the same result for all nodes with the same labels,
// role and platform, and constraints on a node's ID, hostname or address.
func (s Set) Split() (shared, own Set) {
	shared.broken = s.broken
	for _, t := range s.tests {
		if t.own {
			own.tests = append(own.tests, t)
		} else {
			shared.tests = append(shared.tests, t)
		}
	}
	return shared, own
}

// Empty reports whether every node satisfies the set.
func (s Set) Empty() bool { return len(s.tests) == 0 && !s.broken }

func (t *test) holds(n *swarmv1.Node) bool {
	if t.network.IsValid() {
		address, err := netip.ParseAddr(n.GetStatus().GetAddr())
		return err == nil && t.network.Contains(address.Unmap())
	}
	return strings.EqualFold(t.of(n), t.value)
}

func parse(expression string) (test, error) {
	key, value, not, err := split(expression)
	if err != nil {
		return test{}, err
	}
	t := test{value: value, not: not}
	switch name := strings.ToLower(key); {
	case name == "node.id":
		t.own = true
		t.of = (*swarmv1.Node).GetId
	case name == "node.hostname":
		t.own = true
		t.of = func(n *swarmv1.Node) string { return n.GetDescription().GetHostname() }
	case name == "node.ip":
		t.own = true
		t.network, err = network(value)
	case name == "node.role":
		t.of = role
		if r := strings.ToLower(value); r != "manager" && r != "worker" {
			err = fmt.Errorf("a node's role is manager or worker")
		}
	case name == "node.platform.os":
		t.of = func(n *swarmv1.Node) string { return n.GetDescription().GetPlatform().GetOs() }
	case name == "node.platform.arch":
		t.value = Architecture(value)
		t.of = func(n *swarmv1.Node) string {
			return Architecture(n.GetDescription().GetPlatform().GetArchitecture())
		}
	default:
		if t.of = Label(key); t.of == nil {
			err = fmt.Errorf("a node has nothing called %s: use %s", key, keys)
		}
	}
	return t, err
}

// Canonical returns an expression without insignificant spaces.
func Canonical(expression string) string {
	key, value, not, err := split(expression)
	switch {
	case err != nil:
		return expression
	case not:
		return key + notEqual + value
	}
	return key + equal + value
}

func split(expression string) (key, value string, not bool, err error) {
	if !utf8.ValidString(expression) || strings.ContainsFunc(expression, unicode.IsControl) {
		return "", "", false, fmt.Errorf("write only printable characters")
	}
	at := strings.Index(expression, "=")
	if at > 0 && expression[at-1] == '!' {
		at--
	}
	if at < 0 || !strings.HasPrefix(expression[at:], equal) && !strings.HasPrefix(expression[at:], notEqual) {
		return "", "", false, fmt.Errorf("constraint expected one operator from ==, !=: write KEY==VALUE or KEY!=VALUE")
	}
	key, value = strings.TrimSpace(expression[:at]), strings.TrimSpace(expression[at+len(equal):])
	switch {
	case key == "":
		return "", "", false, fmt.Errorf("write before the operator what to compare: %s", keys)
	case value == "":
		return "", "", false, fmt.Errorf("write a value after the operator")
	case value[0] == '=':
		return "", "", false, fmt.Errorf("the operators are == and !=")
	}
	return key, value, expression[at] == '!', nil
}

// network parses an IP address or a CIDR prefix such as 10.0.0.0/8.
func network(value string) (netip.Prefix, error) {
	if address, err := netip.ParseAddr(value); err == nil && address.Zone() == "" {
		address = address.Unmap()
		return netip.PrefixFrom(address, address.BitLen()), nil
	}
	p, err := netip.ParsePrefix(value)
	if err != nil {
		return netip.Prefix{}, fmt.Errorf("write an IP address, or a network such as 10.0.0.0/8")
	}
	return p, nil
}

func role(n *swarmv1.Node) string {
	if n.GetRole() == swarmv1.NodeRole_MANAGER {
		return "manager"
	}
	return "worker"
}

// Label returns a function that reads the label node.labels.NAME or engine.labels.NAME of a
// node, or nil if key is not of this form.
func Label(key string) func(n *swarmv1.Node) string {
	if name, ok := cutFold(key, nodeLabels); ok {
		return func(n *swarmv1.Node) string { return n.GetSpec().GetAnnotations().GetLabels()[name] }
	}
	if name, ok := cutFold(key, engineLabels); ok {
		return func(n *swarmv1.Node) string { return n.GetDescription().GetEngine().GetLabels()[name] }
	}
	return nil
}

func cutFold(s, prefix string) (rest string, ok bool) {
	if len(s) <= len(prefix) || !strings.EqualFold(s[:len(prefix)], prefix) {
		return "", false
	}
	return s[len(prefix):], true
}

// Architecture returns the normalized, lower-case name of an architecture, because kernels and
// engines use different names.
func Architecture(name string) string {
	switch name = strings.ToLower(name); name {
	case "x86_64":
		return "amd64"
	case "aarch64":
		return "arm64"
	}
	return name
}
