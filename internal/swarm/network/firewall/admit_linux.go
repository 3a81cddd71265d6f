package firewall

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"
)

const (
	commandTimeout = 10 * time.Second
	// attempts is how often Admit tries: an engine that starts changes the chain four times.
	attempts = 6
)

// Admit has the chain FORWARD accept connections to published ports, and reports whether it
// had to change the chain. Calls must not overlap: each would undo the other's work.
func Admit(ctx context.Context) (changed bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	for range attempts {
		var commands [][]string
		if commands, err = missing(ctx); err != nil {
			break
		}
		if len(commands) == 0 {
			return changed, nil
		}
		changed = true
		for _, c := range commands {
			if _, err = iptables(ctx, c...); err != nil {
				break
			}
		}
	}
	if err == nil {
		err = errors.New("another program keeps changing the chain FORWARD")
	}
	return changed, fmt.Errorf("admit published ports through the firewall: %w", err)
}

// Revoke removes the rules of Admit.
func Revoke(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	listing, err := iptables(ctx, "-S", "FORWARD")
	if errors.Is(err, exec.ErrNotFound) {
		return nil
	}
	for _, c := range parseForward(listing).deleteRules() {
		if _, err := iptables(ctx, c...); err != nil {
			return err
		}
	}
	return err
}

// HasEngineRules reports whether the engine's rules for forwarding and address translation are in effect.
func HasEngineRules(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	if chains, _, err := engineChains(); err != nil || len(chains) > 0 {
		return err == nil, err
	}
	for _, args := range [][]string{{"-S", "FORWARD"}, {"-t", "nat", "-S", "PREROUTING"}} {
		listing, err := iptables(ctx, args...)
		if errors.Is(err, exec.ErrNotFound) {
			return false, nil
		}
		if err != nil || !strings.Contains(listing, "-j DOCKER") {
			return false, err
		}
	}
	return true, nil
}

// Check returns an error if connections to published ports do not pass, though Admit was
// called. With mend it calls Admit again.
func Check(ctx context.Context, mend bool) error {
	commands, err := missing(ctx)
	if len(commands) > 0 {
		err = errors.New("the firewall rule that accepts them is missing, or comes after rules that drop them")
		if mend {
			_, failed := Admit(ctx)
			err = errors.Join(err, failed)
		}
	}
	return errors.Join(err, Refused())
}

// missing returns the commands that have the rule where it belongs. An engine that uses
// nftables does not need iptables, and there may be none.
func missing(ctx context.Context) (commands [][]string, err error) {
	listing, err := iptables(ctx, "-S", "FORWARD")
	if err == nil {
		return repair(withUserChain(ctx, listing)), nil
	}
	if errors.Is(err, exec.ErrNotFound) {
		if chains, _, failed := engineChains(); failed == nil && len(chains) > 0 {
			return nil, nil
		}
	}
	return nil, err
}

// withUserChain adds DOCKER-USER to a listing of FORWARD if that chain matters, and no jump shows that it exists.
func withUserChain(ctx context.Context, listing string) string {
	c := parseForward(listing)
	if c.engine < 0 || c.hasUserChain {
		return listing
	}
	users, err := iptables(ctx, "-S", userChain)
	if err != nil { // it does not exist
		return listing
	}
	return listing + users
}

func iptables(ctx context.Context, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, "iptables", append([]string{"-w"}, args...)...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("iptables %s: %w: %s", args[0], cmp.Or(ctx.Err(), err), strings.TrimSpace(string(out)))
	}
	return string(out), nil
}
