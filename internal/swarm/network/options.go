//go:build linux

package network

import (
	"context"
	"errors"
	"strconv"
	"strings"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/network/driver"
)

// Options returns the driver, its options and the IPAM options with which the engine creates a
// network of the swarm. It returns an error if this node cannot join the network.
func (p *DataPlane) Options(n *swarmv1.Network) (name string, options, ipam map[string]string, err error) {
	if extension.CarrierOf(n) != extension.CarrierSkep {
		return "", nil, nil, errors.New("it is carried by engines that are in the swarm without skep, and does not reach this node: create it anew once all nodes run skep")
	}
	given := n.GetDriverState().GetOptions()
	first, _, _ := strings.Cut(given[swarmv1.OptionVNIs], ",")
	if _, err := strconv.ParseUint(first, 10, 24); err != nil {
		return "", nil, nil, errors.New("it has no VXLAN ID yet")
	}
	options = map[string]string{driver.OptionNetwork: n.GetId(), driver.OptionVNI: first}
	for _, key := range []string{driver.OptionSealed, driver.OptionMTU} {
		if value, ok := given[key]; ok {
			options[key] = value
		}
	}
	if _, sealed := options[driver.OptionSealed]; sealed {
		if err := p.checkEncryption(); err != nil {
			return "", nil, nil, err
		}
	}
	return driver.Name, options, map[string]string{driver.OptionNetwork: n.GetId()}, nil
}

// Expect records the addresses of a task, whose container is about to request them. Forget
// removes them.
func (p *DataPlane) Expect(t *swarmv1.Task) { p.addresses.addTask(t) }

// Forget removes the addresses that Expect recorded.
func (p *DataPlane) Forget(taskID string) { p.addresses.removeTask(taskID) }

// Name sets the DNS names of an attachment's container.
func (p *DataPlane) Name(ctx context.Context, attachmentID, name string, aliases []string) error {
	return p.addresses.setName(ctx, &skepv1.NameRequest{AttachmentId: attachmentID, Name: name, Aliases: aliases})
}

// Holds reports whether a container uses an attachment, or may do so soon.
func (p *DataPlane) Holds(attachmentID string) bool { return p.addresses.holds(attachmentID) }
