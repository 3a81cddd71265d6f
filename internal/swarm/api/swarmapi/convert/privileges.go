package convert

import (
	api "github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func privilegesOf(p *swarmv1.Privileges) *api.Privileges {
	if p == nil {
		return nil
	}
	out := &api.Privileges{NoNewPrivileges: p.GetNoNewPrivileges()}
	if c := p.GetCredentialSpec(); c != nil {
		out.CredentialSpec = &api.CredentialSpec{Config: c.GetConfig(), File: c.GetFile(), Registry: c.GetRegistry()}
	}
	if s := p.GetSelinuxContext(); s != nil {
		out.SELinuxContext = &api.SELinuxContext{Disable: s.GetDisable(), User: s.GetUser(), Role: s.GetRole(), Type: s.GetType(), Level: s.GetLevel()}
	}
	if s := p.GetSeccomp(); s != nil {
		out.Seccomp = &api.SeccompOpts{Mode: api.SeccompMode(EnumName(s.GetMode())), Profile: s.GetProfile()}
	}
	if a := p.GetApparmor(); a != nil {
		out.AppArmor = &api.AppArmorOpts{Mode: api.AppArmorMode(EnumName(a.GetMode()))}
	}
	return out
}

func storedPrivileges(r *specError, p *api.Privileges) *swarmv1.Privileges {
	if p == nil {
		return nil
	}
	out := &swarmv1.Privileges{NoNewPrivileges: p.NoNewPrivileges, CredentialSpec: storedCredentialSpec(r, p.CredentialSpec)}
	if s := p.SELinuxContext; s != nil {
		out.SelinuxContext = &swarmv1.Privileges_SELinuxContext{Disable: s.Disable, User: s.User, Role: s.Role, Type: s.Type, Level: s.Level}
	}
	if s := p.Seccomp; s != nil {
		out.Seccomp = &swarmv1.Privileges_SeccompOpts{
			Mode:    storedEnum(r, swarmv1.Privileges_SeccompOpts_SeccompMode_value, s.Mode, swarmv1.Privileges_SeccompOpts_DEFAULT, "invalid seccomp mode: %q"),
			Profile: s.Profile,
		}
	}
	if a := p.AppArmor; a != nil {
		out.Apparmor = &swarmv1.Privileges_AppArmorOpts{
			Mode: storedEnum(r, swarmv1.Privileges_AppArmorOpts_AppArmorMode_value, a.Mode, swarmv1.Privileges_AppArmorOpts_DEFAULT, "invalid AppArmor mode: %q"),
		}
	}
	return out
}

func storedCredentialSpec(r *specError, c *api.CredentialSpec) *swarmv1.Privileges_CredentialSpec {
	switch {
	case c == nil:
		return nil
	case c.Config != "" && c.File == "" && c.Registry == "":
		return &swarmv1.Privileges_CredentialSpec{Source: &swarmv1.Privileges_CredentialSpec_Config{Config: c.Config}}
	case c.File != "" && c.Config == "" && c.Registry == "":
		return &swarmv1.Privileges_CredentialSpec{Source: &swarmv1.Privileges_CredentialSpec_File{File: c.File}}
	case c.Registry != "" && c.Config == "" && c.File == "":
		return &swarmv1.Privileges_CredentialSpec{Source: &swarmv1.Privileges_CredentialSpec_Registry{Registry: c.Registry}}
	}
	r.set(`invalid CredentialSpec: must either provide "file", "registry", or "config" for credential spec`)
	return nil
}
