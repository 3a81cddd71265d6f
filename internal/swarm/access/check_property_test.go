package access_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"pgregory.net/rapid"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/testing/longtest"
)

// freePaths are the parts of a spec in which a deployer may set any value. A path that ends in a dot includes all
// fields below it. The list is independent of the package's tables; c stands for task.container.
const freePaths = `replicated. replicated_job. update. rollback. endpoint.mode endpoint.ports.name
	endpoint.ports.protocol endpoint.ports.target_port endpoint.ports.publish_mode networks.aliases
	task.networks.aliases task.restart. task.placement. task.force_update task.resources.swap_bytes.
	task.resources.memory_swappiness. task.resources.limits.nano_cpus task.resources.limits.memory_bytes
	task.resources.reservations.nano_cpus task.resources.reservations.memory_bytes
	c.image c.command c.args c.env c.dir c.user c.groups c.tty c.open_stdin c.hostname c.hosts c.read_only
	c.stop_signal c.stop_grace_period. c.init. c.pidsLimit c.capability_drop c.pull_options. c.dns_config.
	c.healthcheck. c.privileges.no_new_privileges c.ulimits.soft c.ulimits.hard c.secrets.secret_name c.secrets.file.
	c.configs.config_name c.configs.file. c.mounts.target c.mounts.readonly c.mounts.consistency
	c.mounts.volume_options.nocopy c.mounts.tmpfs_options.size_bytes c.mounts.tmpfs_options.mode`

// choices are the values that specs get in a field with a rule. Entries of maps are KEY=VALUE.
type choices struct{ good, bad []string }

func limitedPaths() map[string]choices {
	of := func(good, bad string) choices { return choices{strings.Fields(good), strings.Fields(bad)} }
	const stack = swarmv1.LabelStack
	networks := of("own proxy lan", "foreign host machine vlan mesh missing")
	content := of("own", "foreign loose missing")
	return map[string]choices{
		"annotations.name": of("shop_web", "web bank_web"),
		"annotations.labels": of(stack+"=shop a=b skep.drain=1 skep.after=db skep.publish=127.0.0.1:8000",
			stack+"=bank skep.run=--privileged skep.after=bank_db skep.publish=127.0.0.1:22 SKEP.x=1"),
		"c.labels": of(stack+"=shop a=b", stack+"=bank skep.socket=engine skep.task=1 com.docker.swarm.task.id=1"),

		"networks.target": networks, "task.networks.target": networks,
		"c.secrets.secret_id": content, "c.configs.config_id": content,
		"endpoint.ports.published_port": of("8000 8099", "0 22 7999 8100"),
		"task.log_driver.name":          of("local none json-file", "syslog gelf"),
		"task.log_driver.options":       of("max-size=1m", "syslog-address=x"),
		"c.capability_add":              of("CAP_CHOWN setuid", "ALL CAP_ALL CAP_SYS_ADMIN net_admin"),
		"c.oom_score_adj":               of("0 500", "-1"),
		"c.ulimits.name":                of("nofile", "rtprio nice"),
		"c.mounts.type":                 of("1 2", "0 3 4 5"),
		"c.mounts.source":               of("shop_data shop_d{{.Task.Slot}}x", "/ bank_a shop_root shop_{{.Task.ID}}"),

		"c.mounts.volume_options.labels":             of(stack+"=shop a=b", stack+"=bank "+stack+"={{.Task.ID}}"),
		"c.mounts.volume_options.subpath":            of("a", "../a /a"),
		"c.mounts.volume_options.driver_config.name": of("local", "nfs"),
		"c.mounts.tmpfs_options.options":             of(`[["noexec"]]`, `[["suid"]] [["exec","dev"]]`),
	}
}

// specMaker generates specs from the descriptors of the protocol, and records what it sets outside the lists above.
type specMaker struct {
	t       *rapid.T
	limited map[string]choices
	// risk counts down the places at which the spec could leave the lists. It leaves them when risk reaches zero.
	risk    int
	outside []string
}

func (g *specMaker) leaves() bool {
	g.risk--
	return g.risk == 0
}

func (g *specMaker) fill(m protoreflect.Message, prefix string) {
	all := m.Descriptor().Fields()
	for i := range all.Len() {
		f := all.Get(i)
		path := strings.Replace(prefix+string(f.Name()), "task.container.", "c.", 1)
		isBelow := func(other string) bool { return strings.HasPrefix(other, path+".") }
		free := strings.Fields(freePaths)
		isFree := slices.ContainsFunc(free, func(other string) bool {
			return other == path || strings.HasSuffix(other, ".") && strings.HasPrefix(path, other)
		})
		values, isLimited := g.limited[path]
		leadsOn := path == "task.container" || f.Name() == "driver_config" || slices.ContainsFunc(free, isBelow)
		switch {
		case f.ContainingOneof() != nil && m.WhichOneof(f.ContainingOneof()) != nil:
		case isLimited:
			g.set(m, f, path, values.good[0])
			if g.leaves() {
				g.outside, values.good = append(g.outside, path), values.bad
			}
			g.set(m, f, path, rapid.SampledFrom(values.good).Draw(g.t, path))
		case isFree, leadsOn, slices.Contains([]string{"annotations", "task.log_driver", "global", "global_job"}, path):
			if path == "annotations" || rapid.IntRange(0, 9).Draw(g.t, path) < 9 {
				g.set(m, f, path, "1")
			}
		case g.leaves():
			g.setOutside(m, f, path)
		}
	}
}

// setOutside sets a field that is in neither list. In a message, it sets one field.
func (g *specMaker) setOutside(m protoreflect.Message, f protoreflect.FieldDescriptor, path string) {
	if f.Message() == nil || f.IsMap() {
		g.outside = append(g.outside, path)
		g.set(m, f, path, "1")
		return
	}
	child, all := messageAt(m, f), f.Message().Fields()
	if all.Len() == 0 {
		g.outside = append(g.outside, path)
		return
	}
	inner := all.Get(rapid.IntRange(0, all.Len()-1).Draw(g.t, path))
	g.setOutside(child, inner, path+"."+string(inner.Name()))
}

func messageAt(m protoreflect.Message, f protoreflect.FieldDescriptor) protoreflect.Message {
	if f.IsList() {
		return m.Mutable(f).List().AppendMutable().Message()
	}
	return m.Mutable(f).Message()
}

func (g *specMaker) set(m protoreflect.Message, f protoreflect.FieldDescriptor, path, text string) {
	var n int64
	_, _ = fmt.Sscan(text, &n) // 0 for the values of strings
	switch {
	case f.IsMap():
		key, value, _ := strings.Cut(text, "=")
		m.Mutable(f).Map().Set(protoreflect.ValueOf(key).MapKey(), protoreflect.ValueOf(value))
	case f.Message() != nil:
		g.fill(messageAt(m, f), path+".")
	case f.IsList():
		m.Mutable(f).List().Append(protoreflect.ValueOf(text))
	default:
		m.Set(f, protoreflect.ValueOf(map[protoreflect.Kind]any{
			protoreflect.StringKind: text, protoreflect.BytesKind: []byte(text), protoreflect.BoolKind: true,
			protoreflect.EnumKind: protoreflect.EnumNumber(n), protoreflect.FloatKind: float32(n),
			protoreflect.Int32Kind: int32(n), protoreflect.Int64Kind: n,
			protoreflect.Uint32Kind: uint32(n), protoreflect.Uint64Kind: uint64(n),
		}[f.Kind()]))
	}
}

func TestCheckService_acceptsExactlyTheSpecsWithinTheList(t *testing.T) {
	accepted, refused := 0, 0
	longtest.Check(t, func(t *rapid.T) {
		// Each place gets its turn, and the last spec stays within the lists.
		for risk := 1; ; risk++ {
			g, spec := specMaker{t: t, limited: limitedPaths(), risk: risk}, &swarmv1.ServiceSpec{}
			g.fill(spec.ProtoReflect(), "")
			err := access.CheckService(shopDeployer(), spec, shopFacts())
			if (err == nil) != (g.outside == nil) {
				t.Fatalf("outside the list: %q; error: %v; spec: %v", g.outside, err, spec)
			}
			if err == nil {
				accepted++
				return
			}
			refused++
		}
	})
	if accepted == 0 || refused < 5*accepted { // each case ends with one accepted spec
		t.Errorf("accepted %d specs and refused %d: the generator has become too narrow", accepted, refused)
	}
}
