package firewall

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/skep/skep/internal/testing/longtest"
)

// chain is the rules of FORWARD, as iptables -S prints them.
type chain []string

func (c chain) String() string { return "-P FORWARD DROP\n" + strings.Join(c, "\n") + "\n" }

// do does what the command of iptables does.
func (c chain) do(t *testing.T, command []string) chain {
	t.Helper()
	words := command[2:]
	place := len(c) + 1
	if command[0] == "-I" {
		place, _ = strconv.Atoi(words[0])
		words = words[1:]
	}
	words = slices.Clone(words)
	for i, w := range words {
		if strings.Contains(w, " ") {
			words[i] = strconv.Quote(w)
		}
	}
	line := "-A FORWARD " + strings.Join(words, " ")
	if command[0] != "-D" {
		return slices.Insert(slices.Clone(c), place-1, line)
	}
	at := slices.Index(c, line)
	if at < 0 {
		t.Fatalf("%v deletes a missing rule:\n%v", command, c)
	}
	return slices.Delete(slices.Clone(c), at, at+1)
}

func TestRepair_putsTheRuleBetweenTheChainsOfUserAndEngine(t *testing.T) {
	const (
		current = `-A FORWARD -m conntrack --ctstate DNAT -m connmark --mark 4096/4096 -m comment --comment "skep: published ports" -j ACCEPT`
		old     = `-A FORWARD -m connmark --mark 4096/4096 -m comment --comment "skep: published ports" -j ACCEPT`
		another = "-A FORWARD -i eth1 -j DROP"
		bridge  = "-A FORWARD -i docker0 -o docker0 -j ACCEPT"
		partial = "-A FORWARD -i eth0 -j DOCKER-FORWARD"
		guard   = `-A FORWARD -m conntrack --ctstate DNAT -m connmark --mark 4096/4096 -m comment ` +
			`--comment "skep: user rules first" -j DOCKER-USER`
	)
	for _, row := range []struct {
		name         string
		before, want chain
	}{
		{"no engine", chain{}, chain{current}},
		{"engine 27", chain{userJump, bridge}, chain{userJump, bridge, current}},
		{"a rule after it", chain{userJump, current, another}, chain{userJump, current, another}},
		{"engine 28", chain{userJump, engineJump}, chain{userJump, current, engineJump}},
		{"engine 28, restarted", chain{userJump, engineJump, another, current}, chain{userJump, current, engineJump, another}},
		{"engine 28, starting", chain{engineJump, userJump, current}, chain{guard, current, engineJump, userJump}},
		{"engine 28, has started", chain{userJump, guard, current, engineJump}, chain{userJump, current, engineJump}},
		{
			"a second jump at the top", chain{engineJump, userJump, current, engineJump},
			chain{guard, current, engineJump, userJump, engineJump},
		},
		{
			"a second jump for some packets", chain{userJump, partial, current, engineJump},
			chain{userJump, current, partial, engineJump},
		},
		{"no chain of the users", chain{engineJump, current}, chain{current, engineJump}},
		{"before the users' rules", chain{current, userJump, engineJump}, chain{userJump, current, engineJump}},
		{"another rule between", chain{userJump, current, another, engineJump}, chain{userJump, current, another, engineJump}},
		{"earlier version", chain{userJump, bridge, old}, chain{userJump, bridge, current}},
		{"several", chain{old, userJump, current, engineJump, current}, chain{userJump, current, engineJump}},
	} {
		t.Run(row.name, func(t *testing.T) {
			got := row.before
			for _, command := range repair(got.String()) {
				got = got.do(t, command)
			}
			if !slices.Equal(got, row.want) {
				t.Errorf("got\n%v\nwant\n%v", got, row.want)
			}
		})
	}
}

func TestRepair_isIdempotentAndKeepsOtherRules(t *testing.T) {
	var ours []string
	for _, r := range [][]string{rule(), oldRule()} {
		ours = append(ours, chain{}.do(t, append([]string{"-A", "FORWARD"}, r...))[0])
	}
	ours = append(ours, chain{}.do(t, append([]string{"-A", "FORWARD"}, guardRule()...))[0])
	others := []string{userJump, userJump, engineJump, engineJump, "-A FORWARD -i a -j DROP", "-A FORWARD -i b -j DROP"}
	possible := slices.Concat(ours, others)
	for seed := range longtest.Seeds(t, 2000, 100_000) {
		random, before := rand.New(rand.NewPCG(seed, 0)), chain{}
		for _, i := range random.Perm(len(possible))[:random.IntN(len(possible)+1)] {
			before = append(before, possible[i])
		}
		after := before
		for _, command := range repair(before.String()) {
			after = after.do(t, command)
		}
		if more := repair(after.String()); more != nil {
			t.Fatalf("from\n%v\nto\n%v\na second repair has the commands %v", before, after, more)
		}
		other := func(c chain) chain {
			return slices.DeleteFunc(slices.Clone(c), func(line string) bool { return slices.Contains(ours, line) })
		}
		accept, engine := slices.Index(after, ours[0]), slices.Index(after, engineJump)
		hasOneRule := accept >= 0 && strings.Count(after.String(), comment) == 1
		if !slices.Equal(other(before), other(after)) || !hasOneRule || engine >= 0 && engine < accept {
			t.Fatalf("from\n%v\nto\n%v", before, after)
		}
		passesUsers := slices.ContainsFunc(after[:accept], func(line string) bool {
			return strings.HasSuffix(line, userChain)
		})
		if engine >= 0 && slices.Contains(after, userJump) && !passesUsers {
			t.Fatalf("from\n%v\nto\n%v\nconnections bypass the users' rules", before, after)
		}
	}
}
