package scope

import (
	"bytes"
	"context"
	"slices"

	"github.com/containerd/errdefs"
	"google.golang.org/grpc"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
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
		r.DropPreviousSpecOf, err = c.checkUsers(ctx, "secret", old.GetId(), secretIDs)
		if err != nil {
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
	if _, err := c.checkUsers(ctx, "secret", r.GetSecretId(), secretIDs); err != nil {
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
		r.DropPreviousSpecOf, err = c.checkUsers(ctx, "config", old.GetId(), configIDs)
		if err != nil {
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
	if _, err := c.checkUsers(ctx, "config", r.GetConfigId(), configIDs); err != nil {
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
// rollback. The error does not name that service, which may be hidden. Otherwise it returns the IDs of the services
// that new data would update, and that must lose their previous spec then.
func (c *Client) checkUsers(
	ctx context.Context, kind, id string, idsOf func(*swarmv1.ContainerSpec) []string,
) (dropPrevious []string, err error) {
	all, err := c.leader.ListServices(ctx, &swarmv1.ListServicesRequest{})
	if err != nil {
		return nil, err
	}
	versions, err := c.withFormerContents(ctx, kind, id)
	if err != nil {
		return nil, err
	}
	isVersion := func(id string) bool { return slices.Contains(versions, id) }
	for _, s := range all.GetServices() {
		isUpdated := slices.ContainsFunc(idsOf(s.GetSpec().GetTask().GetContainer()), isVersion)
		switch {
		case isUpdated: // new data does not reach its previous spec, which keeps the former content
			err = c.judgeStored(ctx, s, s.GetSpec())
		case slices.Contains(idsOf(s.GetPreviousSpec().GetTask().GetContainer()), id):
			err = c.judgeStored(ctx, s, s.GetPreviousSpec())
		default:
			continue
		}
		if errdefs.IsPermissionDenied(err) {
			return nil, access.Denied("the role %s does not allow changing the Data of this %s, or removing it: "+
				"a service that only an admin can change uses it, or would after a rollback", c.user.Role, kind)
		}
		if err == nil && isUpdated {
			err = c.judgePrevious(ctx, s)
		}
		if errdefs.IsPermissionDenied(err) {
			dropPrevious = append(dropPrevious, s.GetId())
		} else if err != nil {
			return nil, err
		}
	}
	return dropPrevious, nil
}

// withFormerContents returns the ID of a secret or config, and those of its former contents. A service that was rolled
// back to one of them gets new data too.
func (c *Client) withFormerContents(ctx context.Context, kind, id string) ([]string, error) {
	ids, labels := []string{id}, map[string]string{skeplabel.FormerOf: id}
	anyID := []string{""} // lists have former contents only if they are filtered by name or ID
	if kind == "secret" {
		filters := &swarmv1.ListSecretsRequest_Filters{IdPrefixes: anyID, Labels: labels}
		found, err := c.leader.ListSecrets(ctx, &swarmv1.ListSecretsRequest{Filters: filters})
		for _, former := range found.GetSecrets() {
			ids = append(ids, former.GetId())
		}
		return ids, err
	}
	filters := &swarmv1.ListConfigsRequest_Filters{IdPrefixes: anyID, Labels: labels}
	found, err := c.leader.ListConfigs(ctx, &swarmv1.ListConfigsRequest{Filters: filters})
	for _, former := range found.GetConfigs() {
		ids = append(ids, former.GetId())
	}
	return ids, err
}
