package wireguard

import (
	"errors"
	"fmt"
	"net/netip"
	"os"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/wgctrl"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

var errNotInKernel = errors.New("the kernel has no WireGuard")

// kernelTunnel is an interface of the kernel's WireGuard.
type kernelTunnel struct {
	name   string
	client *wgctrl.Client
}

// openKernel creates the interface, or takes over an existing one with that name. The thread
// must be in its namespace.
func openKernel(routes *netlink.Handle, cfg Config) (tunnel, error) {
	link := &netlink.Wireguard{LinkAttrs: netlink.LinkAttrs{Name: cfg.Name, MTU: cfg.MTU}}
	err := routes.LinkAdd(link)
	switch {
	case errors.Is(err, unix.EOPNOTSUPP):
		return nil, errNotInKernel
	case errors.Is(err, unix.EPERM):
		return nil, errNotAllowed(err)
	case errors.Is(err, unix.EEXIST):
		if err := takeOver(routes, cfg); err != nil {
			return nil, err
		}
	case err != nil:
		return nil, fmt.Errorf("create the interface %s: %w", cfg.Name, err)
	}
	// The client comes after the interface: if created before the kernel has loaded its
	// module, it would not find WireGuard.
	client, err := wgctrl.New()
	if err != nil {
		return nil, fmt.Errorf("connect to the kernel's WireGuard: %w", err)
	}
	k := &kernelTunnel{name: cfg.Name, client: client}
	port := int(cfg.Port)
	// Setting the same values again does not disturb the sessions.
	if err := k.configure(wgtypes.Config{PrivateKey: &cfg.Key, ListenPort: &port}); err != nil {
		k.close()
		if errors.Is(err, unix.EADDRINUSE) {
			return nil, errPortTaken(err)
		}
		return nil, fmt.Errorf("configure the interface %s: %w", cfg.Name, err)
	}
	return k, nil
}

func takeOver(routes *netlink.Handle, cfg Config) error {
	link, err := routes.LinkByName(cfg.Name)
	if err != nil {
		return fmt.Errorf("find the interface %s: %w", cfg.Name, err)
	}
	if link.Type() != "wireguard" {
		return fmt.Errorf("there is an interface %s already, which is not WireGuard's but a %s: "+
			"stop the program that has it, or remove it with `ip link delete %[1]s`", cfg.Name, link.Type())
	}
	if link.Attrs().MTU == cfg.MTU {
		return nil
	}
	if err := routes.LinkSetMTU(link, cfg.MTU); err != nil {
		return fmt.Errorf("set the MTU of the interface %s to %d: %w", cfg.Name, cfg.MTU, err)
	}
	return nil
}

func (k *kernelTunnel) configure(cfg wgtypes.Config) error {
	err := k.client.ConfigureDevice(k.name, cfg)
	if errors.Is(err, os.ErrNotExist) {
		return ErrGone
	}
	return err
}

func (k *kernelTunnel) peers() (endpoints, error) {
	device, err := k.client.Device(k.name)
	if errors.Is(err, os.ErrNotExist) {
		return nil, ErrGone
	}
	if err != nil {
		return nil, err
	}
	found := make(endpoints, len(device.Peers))
	for _, p := range device.Peers {
		var endpoint netip.AddrPort
		if p.Endpoint != nil {
			endpoint = unmapped(p.Endpoint.AddrPort())
		}
		found[p.PublicKey] = endpoint
	}
	return found, nil
}

func (k *kernelTunnel) close() {
	_ = k.client.Close() // closes the socket only; the interface stays
}
