package scope

import (
	"bytes"
	"context"
	"slices"

	"github.com/containerd/errdefs"
	"google.golang.org/grpc"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/access"
)

// CreateSecret implements swarmv1.ControlClient.
func (c *Client) CreateSecret(
	ctx context.Context, r *swarmv1.CreateSecretRequest, _ ...grpc.CallOption,
) (*swarmv1.CreateSecretResponse, error) {
	if err := access.CheckSecret(c.user, r.GetSpec()); err != nil {
		return nil, err
	}
	return c.leader.CreateSecret(ctx, r)
}

// UpdateSecret implements swarmv1.ControlClient.
func (c *Client) UpdateSecret(
	ctx context.Context, r *swarmv1.UpdateSecretRequest, _ ...grpc.CallOption,
) (*swarmv1.UpdateSecretResponse, error) {
	old, err := c.ownSecret(ctx, r.GetSecretId())
	if err != nil {
		return nil, err
	}
	if err := checkVersion(old.GetMeta(), r.GetSecretVersion()); err != nil {
		return nil, err
	}
	if err := access.CheckSecret(c.user, r.GetSpec()); err != nil {
		return nil, err
	}
	stored := c.local.Secret(old.GetId()) // the leader never returns the data
	isCurrent := checkVersion(stored.GetMeta(), r.GetSecretVersion()) == nil
	if !isCurrent || changesData(stored.GetSpec().GetData(), r.GetSpec().GetData()) {
		if err := c.checkUsers(ctx, "secret", old.GetId(), secretIDs); err != nil {
			return nil, err
		}
	}
	return c.leader.UpdateSecret(ctx, r)
}

// RemoveSecret implements swarmv1.ControlClient.
func (c *Client) RemoveSecret(
	ctx context.Context, r *swarmv1.RemoveSecretRequest, _ ...grpc.CallOption,
) (*swarmv1.RemoveSecretResponse, error) {
	if _, err := c.ownSecret(ctx, r.GetSecretId()); err != nil {
		return nil, err
	}
	if err := c.checkUsers(ctx, "secret", r.GetSecretId(), secretIDs); err != nil {
		return nil, err
	}
	return c.leader.RemoveSecret(ctx, r)
}

// ownSecret returns a secret if the user could have created it as it is.
func (c *Client) ownSecret(ctx context.Context, id string) (*swarmv1.Secret, error) {
	found, err := c.GetSecret(ctx, &swarmv1.GetSecretRequest{SecretId: id})
	if err != nil {
		return nil, err
	}
	err = access.CheckSecret(c.user, found.GetSecret().GetSpec())
	return found.GetSecret(), because(err, "only an admin can change this secret")
}

// CreateConfig implements swarmv1.ControlClient.
func (c *Client) CreateConfig(
	ctx context.Context, r *swarmv1.CreateConfigRequest, _ ...grpc.CallOption,
) (*swarmv1.CreateConfigResponse, error) {
	if err := access.CheckConfig(c.user, r.GetSpec()); err != nil {
		return nil, err
	}
	return c.leader.CreateConfig(ctx, r)
}

// UpdateConfig implements swarmv1.ControlClient.
func (c *Client) UpdateConfig(
	ctx context.Context, r *swarmv1.UpdateConfigRequest, _ ...grpc.CallOption,
) (*swarmv1.UpdateConfigResponse, error) {
	old, err := c.ownConfig(ctx, r.GetConfigId())
	if err != nil {
		return nil, err
	}
	if err := checkVersion(old.GetMeta(), r.GetConfigVersion()); err != nil {
		return nil, err
	}
	if err := access.CheckConfig(c.user, r.GetSpec()); err != nil {
		return nil, err
	}
	if changesData(old.GetSpec().GetData(), r.GetSpec().GetData()) {
		if err := c.checkUsers(ctx, "config", old.GetId(), configIDs); err != nil {
			return nil, err
		}
	}
	return c.leader.UpdateConfig(ctx, r)
}

// RemoveConfig implements swarmv1.ControlClient.
func (c *Client) RemoveConfig(
	ctx context.Context, r *swarmv1.RemoveConfigRequest, _ ...grpc.CallOption,
) (*swarmv1.RemoveConfigResponse, error) {
	if _, err := c.ownConfig(ctx, r.GetConfigId()); err != nil {
		return nil, err
	}
	if err := c.checkUsers(ctx, "config", r.GetConfigId(), configIDs); err != nil {
		return nil, err
	}
	return c.leader.RemoveConfig(ctx, r)
}

// ownConfig returns a config if the user could have created it as it is.
func (c *Client) ownConfig(ctx context.Context, id string) (*swarmv1.Config, error) {
	found, err := c.GetConfig(ctx, &swarmv1.GetConfigRequest{ConfigId: id})
	if err != nil {
		return nil, err
	}
	err = access.CheckConfig(c.user, found.GetConfig().GetSpec())
	return found.GetConfig(), because(err, "only an admin can change this config")
}

// changesData reports whether an update has new data. Without data, it keeps the old.
func changesData(old, given []byte) bool { return len(given) > 0 && !bytes.Equal(old, given) }

// checkUsers returns an error if a service that the user may not change uses a secret or config, or would after a
// rollback. The error does not name that service, which may be hidden.
func (c *Client) checkUsers(ctx context.Context, kind, id string, idsOf func(*swarmv1.ContainerSpec) []string) error {
	all, err := c.leader.ListServices(ctx, &swarmv1.ListServicesRequest{})
	if err != nil {
		return err
	}
	uses := func(spec *swarmv1.ServiceSpec) bool { return slices.Contains(idsOf(spec.GetTask().GetContainer()), id) }
	for _, s := range all.GetServices() {
		switch {
		case uses(s.GetSpec()): // new data does not reach its previous spec, which keeps the former content
			err = c.judgeStored(ctx, s.GetSpec())
		case uses(s.GetPreviousSpec()):
			err = c.judgeStored(ctx, s.GetPreviousSpec())
		}
		if errdefs.IsPermissionDenied(err) {
			return access.Denied("the role %s does not allow changing the Data of this %s, or removing it: "+
				"a service that only an admin can change uses it, or would after a rollback", c.user.Role, kind)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
