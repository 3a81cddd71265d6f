package convert

import (
	api "github.com/moby/moby/api/types/swarm"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/anypb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// A plugin service stores its spec as a protobuf message that only engines define: name
// 1, remote 2, privileges 3 (name 1, description 2, values 3), disabled 4, env 5.

func storedPluginSpec(p *api.RuntimeSpec) *swarmv1.GenericRuntimeSpec {
	var b []byte
	b = appendText(b, 1, p.Name)
	b = appendText(b, 2, p.Remote)
	for _, privilege := range p.Privileges {
		if privilege == nil {
			continue
		}
		var inner []byte
		inner = appendText(inner, 1, privilege.Name)
		inner = appendText(inner, 2, privilege.Description)
		inner = appendTexts(inner, 3, privilege.Value)
		b = protowire.AppendBytes(protowire.AppendTag(b, 3, protowire.BytesType), inner)
	}
	if p.Disabled {
		b = protowire.AppendVarint(protowire.AppendTag(b, 4, protowire.VarintType), 1)
	}
	b = appendTexts(b, 5, p.Env)
	return &swarmv1.GenericRuntimeSpec{
		Kind: string(api.RuntimePlugin), Payload: &anypb.Any{TypeUrl: string(api.RuntimeURLPlugin), Value: b},
	}
}

func appendText(b []byte, field protowire.Number, text string) []byte {
	if text == "" {
		return b
	}
	return appendTexts(b, field, []string{text})
}

func appendTexts(b []byte, field protowire.Number, texts []string) []byte {
	for _, text := range texts {
		b = protowire.AppendString(protowire.AppendTag(b, field, protowire.BytesType), text)
	}
	return b
}

// pluginSpecOf decodes a message written by storedPluginSpec or by an engine.
func pluginSpecOf(b []byte) *api.RuntimeSpec {
	out := &api.RuntimeSpec{}
	eachField(b, func(field protowire.Number, text []byte, number uint64) {
		switch field {
		case 1:
			out.Name = string(text)
		case 2:
			out.Remote = string(text)
		case 3:
			privilege := &api.RuntimePrivilege{}
			eachField(text, func(field protowire.Number, text []byte, _ uint64) {
				switch field {
				case 1:
					privilege.Name = string(text)
				case 2:
					privilege.Description = string(text)
				case 3:
					privilege.Value = append(privilege.Value, string(text))
				}
			})
			out.Privileges = append(out.Privileges, privilege)
		case 4:
			out.Disabled = number != 0
		case 5:
			out.Env = append(out.Env, string(text))
		}
	})
	return out
}

// eachField calls visit for each field of a protobuf message. It stops at the first
// invalid one.
func eachField(b []byte, visit func(field protowire.Number, text []byte, number uint64)) {
	for len(b) > 0 {
		field, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return
		}
		b = b[n:]
		var text []byte
		var number uint64
		switch kind {
		case protowire.BytesType:
			text, n = protowire.ConsumeBytes(b)
		case protowire.VarintType:
			number, n = protowire.ConsumeVarint(b)
		default:
			n = protowire.ConsumeFieldValue(field, kind, b)
		}
		if n < 0 {
			return
		}
		visit(field, text, number)
		b = b[n:]
	}
}
