package nftrules

import (
	"errors"
	"fmt"

	"github.com/google/nftables"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// Count returns the number of rules in each chain of a table that has any. A missing table has none.
// ns is the descriptor of a network namespace, or 0 for that of the calling thread.
func Count(ns int, table *nftables.Table) (map[string]int, error) {
	conn, err := netlink.Dial(unix.NETLINK_NETFILTER, &netlink.Config{NetNS: ns})
	if err != nil {
		return nil, fmt.Errorf("connect to nftables: %w", err)
	}
	defer conn.Close()
	filter, err := netlink.MarshalAttributes([]netlink.Attribute{
		{Type: unix.NFTA_RULE_TABLE, Data: []byte(table.Name + "\x00")},
	})
	if err != nil {
		return nil, err
	}
	header := []byte{byte(table.Family), unix.NFNETLINK_V0, 0, 0}
	rules, err := conn.Execute(netlink.Message{
		Header: netlink.Header{
			Type:  unix.NFNL_SUBSYS_NFTABLES<<8 | unix.NFT_MSG_GETRULE,
			Flags: netlink.Request | netlink.Dump,
		},
		Data: append(header, filter...),
	})
	if err != nil && !errors.Is(err, unix.ENOENT) {
		return nil, fmt.Errorf("list the rules of the nftables table %s: %w", table.Name, err)
	}
	counts := map[string]int{}
	for _, rule := range rules {
		attributes, err := netlink.NewAttributeDecoder(rule.Data[min(len(header), len(rule.Data)):])
		if err != nil {
			return nil, fmt.Errorf("read a rule of the nftables table %s: %w", table.Name, err)
		}
		for attributes.Next() {
			if attributes.Type() == unix.NFTA_RULE_CHAIN {
				counts[attributes.String()]++
			}
		}
	}
	return counts, nil
}
