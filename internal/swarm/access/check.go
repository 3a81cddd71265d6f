package access

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// CheckNetwork returns a permission error unless u may create a network with this spec.
func CheckNetwork(u *User, spec *swarmv1.NetworkSpec) error {
	if u.IsAdmin() {
		return nil
	}
	return cmp.Or(
		u.checkOwner("network", spec.GetAnnotations()),
		u.checkLabels(skeplabel.OnNetwork, "Labels", spec.GetAnnotations().GetLabels()),
		u.checkOverlay(spec),
		u.checkFields(spec, networkFields),
	)
}

func (u *User) checkOverlay(spec *swarmv1.NetworkSpec) error {
	if !swarmv1.SpansNodes(spec) {
		return u.deny("create a network with the Driver %q: use --driver overlay", spec.GetDriverConfig().GetName())
	}
	if name := spec.GetIpam().GetDriver().GetName(); name != "" && name != "default" {
		return u.deny("set IPAM.Driver (--ipam-driver) to %q: leave it out", name)
	}
	const optionMTU = "com.docker.network.driver.mtu"
	options := spec.GetDriverConfig().GetOptions()
	for _, name := range slices.Sorted(maps.Keys(options)) {
		_, err := strconv.ParseUint(options[name], 10, 16)
		if name != "encrypted" && (name != optionMTU || err != nil) {
			return u.deny("set %q in Options (--opt): use only encrypted, and %s with a number", name, optionMTU)
		}
	}
	return nil
}

// CheckSecret returns a permission error unless u may store a secret with this spec.
func CheckSecret(u *User, spec *swarmv1.SecretSpec) error {
	return u.checkContent("secret", spec, secretFields)
}

// CheckConfig returns a permission error unless u may store a config with this spec.
func CheckConfig(u *User, spec *swarmv1.ConfigSpec) error {
	return u.checkContent("config", spec, configFields)
}

// contentSpec is the spec of a secret or config.
type contentSpec interface {
	proto.Message
	GetAnnotations() *swarmv1.Annotations
	GetTemplating() *swarmv1.Driver
}

func (u *User) checkContent(kind string, spec contentSpec, table fields) error {
	if u.IsAdmin() {
		return nil
	}
	var templating error
	if name := spec.GetTemplating().GetName(); name != "" && name != "golang" {
		templating = u.deny("set Templating.Name (--template-driver) to %q: use golang", name)
	}
	return cmp.Or(
		u.checkOwner(kind, spec.GetAnnotations()),
		u.checkLabels(skeplabel.OnContent, "Labels", spec.GetAnnotations().GetLabels()),
		templating,
		u.checkFields(spec, table),
	)
}

// checkOwner checks that u is a deployer of the object's stack, and that the object's name belongs to that stack.
func (u *User) checkOwner(kind string, a *swarmv1.Annotations) error {
	stack := a.GetLabels()[swarmv1.LabelStack]
	switch {
	case u.Role != Deployer:
		return u.deny("create or change a %s: that needs the role %s", kind, Deployer)
	case stack != "" && !u.owns(a.GetLabels()):
		return u.deny("create or change a %s outside its stacks: the label %s is %q, and its stacks are %s",
			kind, swarmv1.LabelStack, stack, strings.Join(u.Stacks, ", "))
	case stack == "":
		return u.deny("create or change a %s outside its stacks: set the label %s=%s",
			kind, swarmv1.LabelStack, strings.Join(u.Stacks, " or "))
	case !strings.HasPrefix(a.GetName(), stack+"_"):
		return u.deny("give a %s of the stack %s the Name %q: begin it with %s_", kind, stack, a.GetName(), stack)
	}
	return nil
}

// owns reports whether an object with these labels is in one of the stacks that the grant names.
func (u *User) owns(labels map[string]string) bool {
	stack := labels[swarmv1.LabelStack]
	return stack != "" && slices.Contains(u.Stacks, stack)
}

// checkFields checks that a spec has only fields that the table allows.
func (u *User) checkFields(spec proto.Message, table fields) error {
	row, found := firstDenied(spec.ProtoReflect(), table)
	if !found {
		return nil
	}
	if row.flag != "" {
		row.api += " (" + row.flag + ")"
	}
	return u.deny("set %s: leave it out, or ask an admin", row.api)
}

// firstDenied returns the row of the first field of m that is set and not allowed, with its whole path as api.
func firstDenied(m protoreflect.Message, table fields) (field, bool) {
	if len(m.GetUnknown()) > 0 {
		return field{api: "<a field of a newer version>"}, true
	}
	all := m.Descriptor().Fields()
	for i := range all.Len() {
		f := all.Get(i)
		if !m.Has(f) {
			continue
		}
		row, known := table[f.Name()]
		if !known {
			row.api = string(f.Name())
		}
		if !row.set {
			return row, true
		}
		for _, child := range messagesIn(f, m.Get(f)) {
			if inner, found := firstDenied(child, row.of); found {
				inner.api = strings.Trim(row.api+"."+inner.api, ".")
				return inner, true
			}
		}
	}
	return field{}, false
}

// messagesIn returns the messages in the value of a field.
func messagesIn(f protoreflect.FieldDescriptor, value protoreflect.Value) (all []protoreflect.Message) {
	switch {
	case f.IsMap() && f.MapValue().Message() != nil:
		value.Map().Range(func(_ protoreflect.MapKey, v protoreflect.Value) bool {
			all = append(all, v.Message())
			return true
		})
	case f.IsMap(), f.Message() == nil:
	case f.IsList():
		for i := range value.List().Len() {
			all = append(all, value.List().Get(i).Message())
		}
	default:
		all = append(all, value.Message())
	}
	return all
}

// deny returns a permission error. format continues the sentence "user ci with the role deployer may not".
func (u *User) deny(format string, args ...any) error {
	return Denied("user %s with the role %s may not %s", u.Name, u.Role, fmt.Sprintf(format, args...))
}
