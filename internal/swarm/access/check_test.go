package access_test

import (
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/access"
)

func shopDeployer() *access.User {
	return &access.User{
		Name: "ci", Role: access.Deployer, Stacks: []string{"shop"}, Networks: []string{"proxy", "lan", "machine"},
		Ports: []access.PortRange{{First: 8000, Last: 8099}},
	}
}

func inStack(name string) map[string]string { return map[string]string{swarmv1.LabelStack: name} }

func shopFacts() access.Facts {
	network := func(name, stack, driver string) *swarmv1.NetworkSpec {
		return &swarmv1.NetworkSpec{
			Annotations:  &swarmv1.Annotations{Name: name, Labels: inStack(stack)},
			DriverConfig: &swarmv1.Driver{Name: driver}, Ingress: name == "shop_mesh",
		}
	}
	content := map[string]map[string]string{"own": inStack("shop"), "foreign": inStack("bank"), "loose": nil}
	return access.Facts{
		Networks: map[string]*swarmv1.NetworkSpec{
			"own": network("shop_net", "shop", "overlay"), "foreign": network("bank_net", "bank", "overlay"),
			"proxy": network("proxy", "edge", ""), "lan": network("lan", "", "macvlan"),
			"host": network("host", "", "host"), "machine": network("machine", "", "host"),
			"vlan": network("shop_vlan", "shop", "macvlan"), "mesh": network("shop_mesh", "shop", "overlay"),
		},
		Secrets: content, Configs: content,
		ForeignVolumes: []string{"shop_root", "shop_eu_{{", "shop_nfs {{- .Task.Slot}}", "{{.Service.Name}}-disk"},
		Services: map[string]map[string]string{
			"shop_db": inStack("shop"), "db": nil, "bank_db": inStack("bank"), "shop_eu_db": inStack("shop_eu"),
		},
	}
}

// shopSpec fills in an object of the stack shop, with more fields in the text format of protobuf.
func shopSpec[M proto.Message](t *testing.T, spec M, text string) M {
	t.Helper()
	more := spec.ProtoReflect().New().Interface()
	const base = `annotations{name:"shop_x" labels{key:"com.docker.stack.namespace" value:"shop"}}`
	if err := prototext.Unmarshal([]byte(base), spec); err != nil {
		t.Fatal(err)
	}
	if err := prototext.Unmarshal([]byte(text), more); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	proto.Merge(spec, more)
	return spec
}

// wantRefusal checks that err has the words in want, or is nil if want is empty.
func wantRefusal(t *testing.T, text string, err error, want string) {
	t.Helper()
	const who = "user ci with the role deployer may not "
	switch {
	case want == "" && err == nil:
	case want == "" || !errdefs.IsPermissionDenied(err):
		t.Errorf("%s: got %v, want %q", text, err, want)
	case !strings.Contains(err.Error(), want) || !strings.HasPrefix(err.Error(), who):
		t.Errorf("%s: got %q, want the role and %q", text, err, want)
	}
}

func entry(field, key, value string) string {
	return field + `{key:"` + key + `" value:"` + value + `"}`
}
func labelled(key, value string) string { return "annotations{" + entry("labels", key, value) + "}" }
func inContainer(text string) string    { return "task{container{" + text + "}}" }
func volumeMount(text string) string    { return inContainer("mounts{type:VOLUME " + text + "}") }

func TestCheckService_namesTheFieldAndTheRole(t *testing.T) {
	const stack = swarmv1.LabelStack
	for _, c := range [][2]string{
		{inContainer(`privileges{credential_spec{} selinux_context{} seccomp{} apparmor{}} dns_config{}`), ""},
		{inContainer(`privileges{no_new_privileges:true} capability_drop:"ALL" oom_score_adj:5`), ""},
		{`annotations{name:"shopping"}`, "begin it with shop_"},
		{labelled(stack, "bank"), `is "bank", and its stacks are shop`},
		{`annotations{indices{key:"a"}}`, "set Indices"},

		{inContainer(`mounts{type:BIND source:"/" bind_options{}}`), "type bind in TaskTemplate.ContainerSpec.Mounts"},
		{inContainer(`mounts{type:NPIPE}`), "type npipe"},
		{inContainer(`mounts{type:CLUSTER source:"shop_data"}`), "type cluster"},
		{inContainer(`mounts{type:TMPFS tmpfs_options{size_bytes:1 options:'[["exec"]]'}}`), ""},
		{inContainer(`mounts{type:TMPFS tmpfs_options{options:'[["dev"]]'}}`), "TmpfsOptions.Options"},
		{inContainer(`mounts{type:TMPFS tmpfs_options{options:'[["uid","5"],["gid","0"]]'}}`), ""},
		{inContainer(`mounts{type:TMPFS tmpfs_options{options:'[["uid","5,dev"]]'}}`), "TmpfsOptions.Options"},
		{inContainer(`mounts{type:TMPFS tmpfs_options{options:'dev'}}`), "TmpfsOptions.Options"},
		{volumeMount(`target:"/anonymous"`), ""},
		{volumeMount(`source:"shop_data" volume_options{subpath:"a/b" driver_config{name:"local"}}`), ""},
		{volumeMount(`source:"shop_data{{.Task.Slot}}.db"`), ""},
		{volumeMount(`source:"shop_rooted"`), ""},
		{volumeMount(`source:"bank_data"`), "begins with shop_"},
		{volumeMount(`source:"shop_/../x"`), "begins with shop_"},
		{volumeMount(`source:"{{.Service.Name}}"`), "without a template"},
		{volumeMount(`source:"shop_root"`), "use another name"},
		{volumeMount(`source:"shop_r{{.Task.Slot}}t"`), "use another name"},
		{volumeMount(`source:"shop_eu_data"`), "use another name"},
		{volumeMount(`source:"shop_nfs1"`), "use another name"},
		{volumeMount(`source:"shop_db-disk"`), "use another name"},
		{volumeMount(`volume_options{subpath:"../x"}`), "Subpath"},
		{volumeMount(`volume_options{driver_config{name:"nfs"}}`), "DriverConfig.Name"},
		{volumeMount(`volume_options{driver_config{` + entry("options", "o", "bind") + `}}`), "DriverConfig.Options"},
		{volumeMount(`volume_options{` + entry("labels", stack, "bank") + `}`), "VolumeOptions.Labels"},

		{inContainer(`capability_add:"ALL"`), `set "ALL" in TaskTemplate.ContainerSpec.CapabilityAdd (--cap-add)`},
		{inContainer(`capability_drop:"ALL" capability_add:"CAP_NET_BIND_SERVICE"`), ""},
		{inContainer(`sysctls{key:"a"}`), "set TaskTemplate.ContainerSpec.Sysctls (--sysctl): leave it out"},
		{inContainer(`privileges{seccomp{mode:UNCONFINED}}`), "Privileges.Seccomp.Mode"},
		{inContainer(`privileges{apparmor{mode:DISABLED}}`), "Privileges.AppArmor.Mode"},
		{inContainer(`privileges{selinux_context{type:"spc_t"}}`), "Privileges.SELinuxContext.Type"},
		{inContainer(`privileges{credential_spec{file:""}}`), "Privileges.CredentialSpec.File"},
		{inContainer(entry("sysctls", "a", "1")), "Sysctls"},
		{inContainer(`oom_score_adj:-1`), "OomScoreAdj"},
		{inContainer(`ulimits{name:"nofile"} ulimits{name:"memlock" soft:-1}`), ""},
		{inContainer(`ulimits{name:"rtprio" soft:99}`), "Ulimits"},
		{inContainer(`ulimits{name:"nice" soft:40}`), "Ulimits"},
		{`task{generic{kind:"plugin"}}`, "TaskTemplate.Runtime"},
		{`task{attachment{}}`, "TaskTemplate.Runtime"},
		{`task{resources{reservations{generic{}}}}`, "Reservations.GenericResources"},
		{`task{resource_references{resource_id:"foreign"}}`, "ResourceReferences"},

		{labelled("skep.drain", "5"), ""},
		{labelled("com.docker.stack.image", "nginx"), ""},
		{labelled("skep.run", "--shm-size 1g --pid host"), "--pid"},
		{labelled("skep.run", "--ipc host"), "--ipc"},
		{labelled("skep.run", "--ipc host --ipc private"), "given twice"},
		{labelled("skep.run", "--cpu-shares 1025"), "--cpu-shares"},
		{labelled("skep.run", "--privileged"), `label "skep.run" in Labels`},
		{labelled("skep.shedule", "@daily"), "the nearest known name is skep.schedule"},
		{labelled("Skep.Drain", "5"), "Skep.Drain"},
		{labelled("skep.later", "5"), "skep.later"},
		{inContainer(entry("labels", "skep.socket", "read")), `"skep.socket" in TaskTemplate.ContainerSpec.Labels`},
		{inContainer(entry("labels", "com.docker.swarm.id", "1")), "com.docker.swarm.id"},
		{inContainer(entry("labels", "com.docker.compose.project", "bank")), "com.docker.compose.project"},
		{inContainer(entry("labels", stack, "bank")), "use the service's stack, shop"},
		{labelled("skep.after", "db, shop_db, later"), ""},
		{labelled("skep.after", "db,BANK_db"), "skep.after"},
		{labelled("skep.after", "eu_db"), "skep.after"},

		{`task{networks{target:"own" aliases:"a"} networks{target:"proxy"} networks{target:"lan"}}`, ""},
		{`task{networks{target:"foreign"}}`, "skep user add --network"},
		{`networks{target:"foreign"}`, "Networks"},
		{`task{networks{target:"host"}}`, "Networks"},
		{`task{networks{target:"machine"}}`, "Networks"},
		{`task{networks{target:"vlan"}}`, "Networks"},
		{`task{networks{target:"mesh"}}`, "Networks"},
		{`task{networks{target:"own" addresses:"10.0.0.2"}}`, "Networks.Addresses"},
		{`task{networks{target:"own" ` + entry("driver_attachment_opts", "a", "b") + `}}`, "Networks.DriverOpts"},

		{`endpoint{ports{published_port:8000} ports{published_port:8099 publish_mode:HOST}}`, ""},
		{`endpoint{ports{published_port:8100}}`, "only 8000-8099; an admin grants ports with `skep user add --ports`"},
		{`endpoint{ports{published_port:22 publish_mode:HOST}}`, "port 22"},
		{`endpoint{ports{published_port:73536}}`, "port 73536"},
		{`endpoint{ports{target_port:80}}`, "30000-32767"},
		{`endpoint{ports{target_port:80 publish_mode:HOST}}`, "32768-60999"},
		{labelled("skep.publish", "127.0.0.1:8000"), ""},
		{labelled("skep.publish", "127.0.0.1:22"), "port 22 in the label skep.publish"},
		{labelled("skep.publish", "22"), "invalid label skep.publish"},

		{`task{log_driver{name:"local" ` + entry("options", "tag", "{{.Name}}/{{ .ID }}") + `}}`, ""},
		{`task{log_driver{name:"syslog"}}`, "LogDriver"},
		{`task{log_driver{` + entry("options", "syslog-address", "x") + `}}`, "LogDriver.Options"},
		{`task{log_driver{` + entry("options", "tag", "{{range 9}}{{end}}") + `}}`, "tag"},

		{inContainer(`secrets{secret_id:"own" file{name:"a"}} configs{config_id:"own" file{name:"/a"}}`), ""},
		{inContainer(`secrets{secret_id:"foreign" secret_name:"shop_key"}`), "Secrets"},
		{inContainer(`configs{config_id:"loose"}`), "Configs"},
		{inContainer(`configs{config_id:"own" runtime{}}`), "Configs.Runtime"},
	} {
		spec := shopSpec(t, &swarmv1.ServiceSpec{}, c[0])
		wantRefusal(t, c[0], access.CheckService(shopDeployer(), spec, shopFacts()), c[1])
	}
}

func TestCheckService_refusesForeignObjectsLikeMissingOnes(t *testing.T) {
	for _, text := range []string{
		`task{networks{target:"foreign"}}`, inContainer(`secrets{secret_id:"foreign"}`),
		inContainer(`configs{config_id:"foreign"}`),
	} {
		spec := shopSpec(t, &swarmv1.ServiceSpec{}, text)
		foreign := access.CheckService(shopDeployer(), spec, shopFacts())
		missing := access.CheckService(shopDeployer(), spec, access.Facts{})
		if foreign == nil || missing == nil || foreign.Error() != missing.Error() {
			t.Errorf("%s: foreign: %v; missing: %v", text, foreign, missing)
		}
	}
}

func TestCheckService_allowsAnyPortOnlyWithItsWholeRange(t *testing.T) {
	spec, u := shopSpec(t, &swarmv1.ServiceSpec{}, `endpoint{ports{target_port:80}}`), shopDeployer()
	u.Ports = []access.PortRange{{First: 31001, Last: 65535}, {First: 30000, Last: 31000}}
	wantRefusal(t, "whole", access.CheckService(u, spec, access.Facts{}), "")
	u.Ports[0].First++
	wantRefusal(t, "with a gap", access.CheckService(u, spec, access.Facts{}), "30000-32767")
}

func TestCheckService_refusesUnknownFields(t *testing.T) {
	spec := shopSpec(t, &swarmv1.ServiceSpec{}, volumeMount(""))
	spec.GetTask().GetContainer().GetMounts()[0].ProtoReflect().SetUnknown([]byte{0xf8, 0x01, 0x01})
	wantRefusal(t, "field 31", access.CheckService(shopDeployer(), spec, access.Facts{}), "Mounts.<a field of a newer")
}

func TestCheckNetwork_allowsPlainOverlays(t *testing.T) {
	option := func(key, value string) string { return "driver_config{" + entry("options", key, value) + "}" }
	for text, want := range map[string]string{
		`driver_config{name:"overlay"} ipam{driver{name:"default"}} internal:true attachable:true`: "",

		option("encrypted", ""):                                       "",
		option("com.docker.network.driver.mtu", "1400"):               "",
		option("com.docker.network.driver.mtu", "x"):                  "Options",
		option("com.docker.network.driver.overlay.vxlanid_list", "1"): "Options",
		option("skep.carrier", "engines"):                             "Options",

		`annotations{name:"proxy"}`: "Name", `driver_config{name:"macvlan"}`: "--driver overlay",
		`ingress:true`: "Ingress", `network:"a"`: "ConfigFrom", `ipam{configs{subnet:"10.0.0.0/8"}}`: "IPAM.Config",
		`ipam{driver{name:"x"}}`: "IPAM.Driver", labelled("skep.network", "1"): "skep.network",
		labelled("com.docker.swarm.predefined", ""): "com.docker.swarm.predefined",
	} {
		wantRefusal(t, text, access.CheckNetwork(shopDeployer(), shopSpec(t, &swarmv1.NetworkSpec{}, text)), want)
	}
}

func TestCheckSecretAndConfig(t *testing.T) {
	for text, want := range map[string]string{
		`data:"x" templating{name:"golang"}`: "", `templating{name:"x"}`: "Templating", `annotations{name:"x"}`: "Name",
		labelled("skep.former-of", "1"): "skep.former-of", labelled(swarmv1.LabelStack, ""): "outside its stacks",
	} {
		wantRefusal(t, text, access.CheckSecret(shopDeployer(), shopSpec(t, &swarmv1.SecretSpec{}, text)), want)
		wantRefusal(t, text, access.CheckConfig(shopDeployer(), shopSpec(t, &swarmv1.ConfigSpec{}, text)), want)
	}
	for text, want := range map[string]string{`driver{}`: "", `driver{name:"vault"}`: "Driver.Name (--driver)"} {
		wantRefusal(t, text, access.CheckSecret(shopDeployer(), shopSpec(t, &swarmv1.SecretSpec{}, text)), want)
	}
}

func TestChecks_passAdminsAndRefuseRolesThatOnlyRead(t *testing.T) {
	all := func(u *access.User, text string) []error {
		return []error{
			access.CheckService(u, shopSpec(t, &swarmv1.ServiceSpec{}, text), access.Facts{}),
			access.CheckNetwork(u, shopSpec(t, &swarmv1.NetworkSpec{}, text)),
			access.CheckSecret(u, shopSpec(t, &swarmv1.SecretSpec{}, text)),
			access.CheckConfig(u, shopSpec(t, &swarmv1.ConfigSpec{}, text)),
		}
	}
	for _, u := range []*access.User{nil, {Role: access.Admin}} {
		for _, err := range all(u, labelled("skep.run", "--privileged")) {
			wantRefusal(t, "admin", err, "")
		}
	}
	for _, role := range []access.Role{access.Viewer, access.Reader, "later", ""} {
		for _, err := range all(&access.User{Role: role, Stacks: []string{"shop"}}, "") {
			if !errdefs.IsPermissionDenied(err) || !strings.Contains(err.Error(), "role "+string(role)) {
				t.Errorf("role %q: got %v", role, err)
			}
		}
	}
}
