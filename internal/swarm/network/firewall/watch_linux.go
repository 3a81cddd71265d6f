package firewall

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/skep/skep/internal/lib/backoff"
)

const (
	// interval is how often Watch calls check without a change: the kernel does not report those of
	// legacy iptables, and a repair may have failed.
	interval = 5 * time.Second

	// Watch pauses after a repair, and longer after each further one in a row: another
	// program may insist on an order of its own.
	minPause, maxPause = 50 * time.Millisecond, 3 * time.Second

	// ownPrefix begins the names of skep's tables.
	ownPrefix = "skep"

	groupNFTables = 7 // the kernel's NFNLGRP_NFTABLES
)

// Watch calls check at once, then periodically, and whenever skep's tables or the rules that Admit and
// Refused depend on have changed, until ctx is done. changed is false for the periodic calls. Check reports whether it
// has repaired something.
func Watch(ctx context.Context, check func(changed bool) (repaired bool)) error {
	conn, err := netlink.Dial(unix.NETLINK_NETFILTER, nil)
	if err != nil {
		return fmt.Errorf("watch nftables: %w", err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })() // ends Receive
	if err := conn.JoinGroup(groupNFTables); err != nil {
		return fmt.Errorf("watch nftables: %w", err)
	}
	pause := backoff.Backoff{Min: minPause, Max: maxPause}
	for changed := true; ctx.Err() == nil; {
		if check(changed) {
			_ = pause.Wait(ctx)
		} else {
			pause.Reset()
		}
		changed, err = wait(conn)
		if err != nil && ctx.Err() == nil {
			return fmt.Errorf("watch nftables: %w", err)
		}
	}
	return nil
}

// wait blocks until relevant rules have changed, or for the interval.
func wait(conn *netlink.Conn) (changed bool, _ error) {
	if err := conn.SetReadDeadline(time.Now().Add(interval)); err != nil {
		return false, err
	}
	for {
		messages, err := conn.Receive()
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded):
			return false, nil
		case errors.Is(err, unix.ENOBUFS): // some messages are lost
			return true, nil
		case err != nil || slices.ContainsFunc(messages, isRelevant):
			return true, err
		}
	}
}

// isRelevant reports whether a message is about a rule of the chain FORWARD of iptables, or
// one of the engine's own table, or about that table as a whole, or about a removal from a table of skep.
func isRelevant(m netlink.Message) bool {
	const familySize = 4 // of the header before the attributes
	if len(m.Data) < familySize {
		return false
	}
	var names [2]string // of the table and, for a rule, of the chain
	attributes, err := netlink.NewAttributeDecoder(m.Data[familySize:])
	if err != nil {
		return false
	}
	for attributes.Next() {
		if t := attributes.Type(); t == unix.NFTA_RULE_TABLE || t == unix.NFTA_RULE_CHAIN {
			names[t-unix.NFTA_RULE_TABLE] = attributes.String()
		}
	}
	kind := uint16(m.Header.Type) & 0xff
	if strings.HasPrefix(names[0], ownPrefix) {
		return kind == unix.NFT_MSG_DELRULE || kind == unix.NFT_MSG_DELTABLE
	}
	if m.Data[0] != unix.NFPROTO_IPV4 {
		return false
	}
	switch kind {
	case unix.NFT_MSG_NEWRULE, unix.NFT_MSG_DELRULE:
		return names == [2]string{"filter", "FORWARD"} || names[0] == engineTable
	case unix.NFT_MSG_NEWTABLE, unix.NFT_MSG_DELTABLE:
		return names[0] == engineTable
	}
	return false
}
