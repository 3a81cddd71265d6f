package convert

import (
	"os"

	api "github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// secretReferencesOf omits references without a file, which the API cannot represent;
// clients require one.
func secretReferencesOf(all []*swarmv1.SecretReference) []*api.SecretReference {
	var out []*api.SecretReference
	for _, s := range all {
		if f := s.GetFile(); f != nil {
			out = append(out, &api.SecretReference{
				SecretID: s.GetSecretId(), SecretName: s.GetSecretName(),
				File: &api.SecretReferenceFileTarget{Name: f.GetName(), UID: f.GetUid(), GID: f.GetGid(), Mode: os.FileMode(f.GetMode())},
			})
		}
	}
	return out
}

func storedSecretReferences(all []*api.SecretReference) []*swarmv1.SecretReference {
	var out []*swarmv1.SecretReference
	for _, s := range all {
		if s == nil {
			continue
		}
		stored := &swarmv1.SecretReference{SecretId: s.SecretID, SecretName: s.SecretName}
		if f := s.File; f != nil {
			stored.Target = &swarmv1.SecretReference_File{File: &swarmv1.FileTarget{Name: f.Name, Uid: f.UID, Gid: f.GID, Mode: uint32(f.Mode)}}
		}
		out = append(out, stored)
	}
	return out
}

func configReferenceOf(c *swarmv1.ConfigReference) *api.ConfigReference {
	out := &api.ConfigReference{ConfigID: c.GetConfigId(), ConfigName: c.GetConfigName()}
	if f := c.GetFile(); f != nil {
		out.File = &api.ConfigReferenceFileTarget{Name: f.GetName(), UID: f.GetUid(), GID: f.GetGid(), Mode: os.FileMode(f.GetMode())}
	}
	if c.GetRuntime() != nil {
		out.Runtime = &api.ConfigReferenceRuntimeTarget{}
	}
	return out
}

func storedConfigReferences(r *specError, all []*api.ConfigReference) []*swarmv1.ConfigReference {
	var out []*swarmv1.ConfigReference
	for _, c := range all {
		if c == nil {
			continue
		}
		stored := &swarmv1.ConfigReference{ConfigId: c.ConfigID, ConfigName: c.ConfigName}
		switch f := c.File; {
		case (f == nil) == (c.Runtime == nil):
			r.set("invalid Config: either File or Runtime should be set")
		case f != nil:
			stored.Target = &swarmv1.ConfigReference_File{File: &swarmv1.FileTarget{Name: f.Name, Uid: f.UID, Gid: f.GID, Mode: uint32(f.Mode)}}
		default:
			stored.Target = &swarmv1.ConfigReference_Runtime{Runtime: &swarmv1.RuntimeTarget{}}
		}
		out = append(out, stored)
	}
	return out
}
