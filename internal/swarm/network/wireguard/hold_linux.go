package wireguard

import (
	"fmt"
	"io"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/mdlayher/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

const (
	heldTable = guardTable + "-held"
	flagOwner = 2 // the kernel's NFT_TABLE_F_OWNER
)

// Hold adds a copy of the rules of Guard that no other program can change or flush, so that no unencrypted
// packet passes while Guard's own are restored. The copy lasts until the result is closed or the process
// ends. It needs Linux 5.12.
func Hold(ns netns.NsHandle, name string, vxlanPort uint16) (io.Closer, error) {
	var socket *netlink.Conn
	c, err := nftables.New(nftables.AsLasting(), nftables.WithNetNSFd(int(ns)),
		nftables.WithSockOptions(func(s *netlink.Conn) error { socket = s; return nil }))
	if err != nil {
		return nil, fmt.Errorf("connect to nftables: %w", err)
	}
	if err = addOwnedTable(socket); err == nil {
		addGuardRules(c, &nftables.Table{Name: heldTable, Family: nftables.TableFamilyINet}, name, vxlanPort)
		err = c.Flush()
	}
	if err != nil {
		_ = socket.Close()
		return nil, fmt.Errorf("create the nftables table %s: %w", heldTable, err)
	}
	return socket, nil
}

// addOwnedTable creates the table as the property of socket. Package nftables cannot set that flag.
func addOwnedTable(socket *netlink.Conn) error {
	attributes, err := netlink.MarshalAttributes([]netlink.Attribute{
		{Type: unix.NFTA_TABLE_NAME, Data: []byte(heldTable + "\x00")},
		{Type: unix.NFTA_TABLE_FLAGS, Data: binaryutil.BigEndian.PutUint32(flagOwner)},
	})
	if err != nil {
		return err
	}
	batch := []byte{unix.AF_UNSPEC, unix.NFNETLINK_V0, 0, unix.NFNL_SUBSYS_NFTABLES}
	create := netlink.Header{
		Type:  unix.NFNL_SUBSYS_NFTABLES<<8 | unix.NFT_MSG_NEWTABLE,
		Flags: netlink.Request | netlink.Acknowledge | netlink.Create,
	}
	if _, err := socket.SendMessages([]netlink.Message{
		{Header: netlink.Header{Type: unix.NFNL_MSG_BATCH_BEGIN, Flags: netlink.Request}, Data: batch},
		{Header: create, Data: append([]byte{unix.NFPROTO_INET, unix.NFNETLINK_V0, 0, 0}, attributes...)},
		{Header: netlink.Header{Type: unix.NFNL_MSG_BATCH_END, Flags: netlink.Request}, Data: batch},
	}); err != nil {
		return err
	}
	_, err = socket.Receive()
	return err
}
