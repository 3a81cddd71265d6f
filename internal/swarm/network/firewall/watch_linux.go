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
	// legacyInterval is how often Watch calls check with legacy iptables: the kernel reports
	// changes of nftables alone.
	legacyInterval = 10 * time.Second

	// Watch pauses after a repair, and longer after each further one in a row: another
	// program may insist on an order of its own.
	minPause, maxPause = 50 * time.Millisecond, 10 * time.Second

	groupNFTables = 7 // the kernel's NFNLGRP_NFTABLES
)

// Watch calls check at once, and then whenever rules have changed that Admit and Refused
// depend on, until ctx is done. Check reports whether it has repaired something.
func Watch(ctx context.Context, check func() (repaired bool)) error {
	conn, err := netlink.Dial(unix.NETLINK_NETFILTER, nil)
	if err != nil {
		return fmt.Errorf("watch nftables: %w", err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })() // ends Receive
	if err := conn.JoinGroup(groupNFTables); err != nil {
		return fmt.Errorf("watch nftables: %w", err)
	}
	var limit time.Duration // 0 for none
	if version, err := iptables(ctx, "--version"); err == nil && !strings.Contains(version, "nf_tables") {
		limit = legacyInterval
	}
	pause := backoff.Backoff{Min: minPause, Max: maxPause}
	for ctx.Err() == nil {
		if check() {
			_ = pause.Wait(ctx)
		} else {
			pause.Reset()
		}
		if err := wait(conn, limit); err != nil && ctx.Err() == nil {
			return fmt.Errorf("watch nftables: %w", err)
		}
	}
	return nil
}

// wait blocks until relevant rules have changed, or until the limit.
func wait(conn *netlink.Conn, limit time.Duration) error {
	if limit > 0 {
		if err := conn.SetReadDeadline(time.Now().Add(limit)); err != nil {
			return err
		}
	}
	for {
		messages, err := conn.Receive()
		if errors.Is(err, unix.ENOBUFS) || errors.Is(err, os.ErrDeadlineExceeded) { // some messages are lost, or there are none
			return nil
		}
		if err != nil || slices.ContainsFunc(messages, isRelevant) {
			return err
		}
	}
}

// isRelevant reports whether a message is about a rule of the chain FORWARD of iptables, or
// one of the engine's own table, or about that table as a whole.
func isRelevant(m netlink.Message) bool {
	const familySize = 4 // of the header before the attributes
	if len(m.Data) < familySize || m.Data[0] != unix.NFPROTO_IPV4 {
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
	switch uint16(m.Header.Type) & 0xff {
	case unix.NFT_MSG_NEWRULE, unix.NFT_MSG_DELRULE:
		return names == [2]string{"filter", "FORWARD"} || names[0] == engineTable
	case unix.NFT_MSG_NEWTABLE, unix.NFT_MSG_DELTABLE:
		return names[0] == engineTable
	}
	return false
}
