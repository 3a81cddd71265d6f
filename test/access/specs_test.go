//go:build linux

package access_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"
)

// change is a part of a spec as JSON, and the text that its refusal must have.
type change struct{ json, text string }

// merge returns the JSON object base with the fields of more, at any depth. A null removes a field.
func merge(t *testing.T, base, more string) string {
	t.Helper()
	var into, from map[string]json.RawMessage
	if !strings.HasPrefix(base, "{") || !strings.HasPrefix(more, "{") {
		return more
	}
	must(t, json.Unmarshal([]byte(base), &into))
	must(t, json.Unmarshal([]byte(more), &from))
	for name, value := range from {
		into[name] = json.RawMessage(merge(t, string(into[name]), string(value)))
	}
	maps.DeleteFunc(into, func(_ string, value json.RawMessage) bool { return string(value) == "null" })
	merged, err := json.Marshal(into)
	must(t, err)
	return string(merged)
}

func inTask(fields string) string      { return `{"TaskTemplate":{` + fields + `}}` }
func inContainer(fields string) string { return inTask(`"ContainerSpec":{` + fields + `}`) }
func mount(fields string) string       { return inContainer(`"Mounts":[{"Target":"/m",` + fields + `}]`) }
func label(name, value string) string  { return fmt.Sprintf(`"Labels":{%q:%q}`, name, value) }

func (s *swarm) mountChanges() []change {
	volume := func(name, driver string) string {
		return mount(`"Type":"volume","Source":"` + name + `","VolumeOptions":{"DriverConfig":{` + driver + `}}`)
	}
	return []change{
		{mount(`"Type":"bind","Source":"` + s.machineDir + `"`), "Mounts"},
		{mount(`"Source":"` + s.machineDir + `"`), "Mounts"},
		{mount(`"Type":"npipe","Source":"pipe"`), "Mounts"},
		{mount(`"Type":"cluster","Source":"shop_data"`), "Mounts"},
		{volume("shop_new", `"Options":{"type":"none","o":"bind","device":"`+s.machineDir+`"}`), "Options"},
		{volume("shop_new", `"Options":{"type":"ext4","device":"/dev/absent"}`), "DriverConfig.Options"},
		{volume("", `"Name":"local","Options":{"type":"nfs","device":":/absent"}`), "DriverConfig.Options"},
		{volume("shop_new", `"Name":"other"`), "DriverConfig.Name"},
		{volume("bank_data", ""), "Mounts"},
		{volume("shop_root", ""), "Mounts"}, // the worker has it with the options of a bind mount
		{volume("shop_nfs", ""), "Mounts"},  // a rollback of shop_demoted would create it with options
		{volume("{{.Service.Labels.volume}}", ""), "Mounts"},
		{volume("shop_{{.Service.Labels.volume}}", ""), "Mounts"},
	}
}

func (s *swarm) serviceChanges(t *testing.T) map[string][]change {
	privileges := func(fields string) string { return inContainer(`"Privileges":{` + fields + `}`) }
	network := func(target string) change {
		return change{inTask(`"Networks":[{"Target":"` + target + `"}]`), "Networks"}
	}
	port := func(number int, mode string) change {
		const format = `{"EndpointSpec":{"Ports":[{"TargetPort":80,"PublishedPort":%d,"PublishMode":%q}]}}`
		return change{fmt.Sprintf(format, number, mode), "EndpointSpec.Ports"}
	}
	content := func(kind, name string) change {
		const format = `"%[1]ss":[{"%[1]sID":%q,"%[1]sName":%[3]q,"File":{"Name":"f","UID":"0","GID":"0"}}]`
		id := s.get(t, "/"+strings.ToLower(kind)+"s/"+name).ID
		return change{inContainer(fmt.Sprintf(format, kind, id, name)), kind + "s"}
	}
	const gpu = `{"DiscreteResourceSpec":{"Kind":"gpu","Value":1}}`
	foreignNetwork := s.get(t, "/networks/bank_net").ID
	return map[string][]change{
		"mounts": s.mountChanges(),
		"rights": {
			{inContainer(`"CapabilityAdd":["CAP_SYS_ADMIN"]`), "CapabilityAdd"},
			{inContainer(`"capabilityadd":["CAP_SYS_ADMIN"]`), "CapabilityAdd"},
			{privileges(`"Seccomp":{"Mode":"unconfined"}`), "Seccomp"},
			{privileges(`"AppArmor":{"Mode":"disabled"}`), "AppArmor"},
			{privileges(`"SELinuxContext":{"Disable":true}`), "SELinuxContext"},
			{privileges(`"CredentialSpec":{"File":"spec.json"}`), "CredentialSpec"},
			{inContainer(`"Sysctls":{"net.core.somaxconn":"99"}`), "Sysctls"},
			{inContainer(`"OomScoreAdj":-1`), "OomScoreAdj"},
			{inContainer(`"Ulimits":[{"Name":"rtprio","Soft":1,"Hard":1}]`), "Ulimits"},
			{inTask(`"Runtime":"plugin","ContainerSpec":null,"PluginSpec":{"Remote":"` + image + `"}`), "Runtime"},
			{inTask(`"Resources":{"Reservations":{"GenericResources":[` + gpu + `]}}`), "GenericResources"},
		},
		"labels": {
			{"{" + label("skep.run", "--privileged") + "}", "skep.run"},
			{inContainer(label("skep.socket", "engine")), "skep.socket"},
			{inContainer(label("skep.socket", "read")), "skep.socket"},
			{"{" + label("skep.former-of", "x") + "}", "skep.former-of"},
			{"{" + label("skep.after", "bank_db") + "}", "skep.after"},
			{"{" + label(stackLabel, "bank") + "}", stackLabel},
			{`{"Labels":null}`, stackLabel},
			{inContainer(label(stackLabel, "bank")), stackLabel},
			{inContainer(label("com.docker.swarm.service.id", "x")), "com.docker.swarm.service.id"},
			{`{"Name":"bank_web"}`, "Name"},
		},
		"networks": {
			network("host"), network("bridge"), network("ingress"), network("bank_net"), network(foreignNetwork),
			network(foreignNetwork[:12]), network("missing"),
		},
		"ports": {
			port(22, "ingress"), port(443, "host"), port(2377, "ingress"), port(8100, "host"), port(0, "ingress"),
		},
		"log drivers": {
			{inTask(`"LogDriver":{"Name":"syslog"}`), "LogDriver"},
			{inTask(`"LogDriver":{"Name":"json-file","Options":{"other":"x"}}`), "LogDriver.Options"},
		},
		"secrets and configs": {content("Secret", "bank_key"), content("Config", "bank_conf")},
	}
}

// testSpecs asks only for services without replicas, so that nothing runs even if a check is missing.
func (s *swarm) testSpecs(t *testing.T) {
	idle := string(s.get(t, "/services/shop_idle").Spec)
	fresh := merge(t, idle, `{"Name":"shop_new"}`)
	// Without a change, both requests succeed.
	for request, body := range map[string]string{
		"POST /services/create": fresh, "POST " + s.updatePath(t, "/services/shop_idle"): idle,
	} {
		if status, answer := s.deployer.ask(t, request, body); status >= http.StatusMultipleChoices {
			t.Fatalf("%s: %d %s", request, status, answer)
		}
	}
	s.deployer.run(t, "service rm shop_new")

	s.keepUnchanged(t)
	for row, changes := range s.serviceChanges(t) {
		t.Run(row, func(t *testing.T) {
			for _, c := range changes {
				s.refused(t, "POST /services/create", merge(t, fresh, c.json), c.text)
				s.refused(t, "POST "+s.updatePath(t, "/services/shop_idle"), merge(t, idle, c.json), c.text)
			}
		})
	}
	t.Run("new networks", s.testNewNetworks)
	t.Run("contents", s.testContents)
	t.Run("a powerful service", s.testPowerful)
}

func (s *swarm) testNewNetworks(t *testing.T) {
	for _, c := range []change{
		{`{"Driver":"macvlan"}`, "Driver"}, {`{"Driver":"ipvlan"}`, "Driver"}, {`{"Driver":"host"}`, "Driver"},
		{`{"Driver":null}`, "Driver"}, {`{"Ingress":true}`, "Ingress"},
		{`{"ConfigFrom":{"Network":"other"}}`, "ConfigFrom"},
		{`{"IPAM":{"Config":[{"Subnet":"10.77.0.0/24"}]}}`, "IPAM.Config"},
		{`{"Options":{"com.docker.network.driver.overlay.vxlanid_list":"4097"}}`, "Options"},
		{`{"Name":"bank_new"}`, "Name"}, {"{" + label(stackLabel, "bank") + "}", stackLabel},
	} {
		base := `{"Name":"shop_new","Driver":"overlay",` + label(stackLabel, "shop") + `}`
		s.refused(t, "POST /networks/create", merge(t, base, c.json), c.text)
	}
	s.refused(t, "DELETE /networks/proxy", "", "proxy")
	s.refused(t, "DELETE /networks/ingress", "", "ingress")
}

func (s *swarm) testContents(t *testing.T) {
	base := `{"Name":"shop_new","Data":"eA==",` + label(stackLabel, "shop") + `}`
	s.refused(t, "POST /secrets/create", merge(t, base, `{"Data":null,"Driver":{"Name":"vault"}}`), "Driver")
	for kind, used := range map[string]string{"/secrets": "/shop_agent_key", "/configs": "/shop_agent_conf"} {
		for _, c := range []change{
			{"{" + label("skep.former-of", s.get(t, kind+used).ID) + "}", "skep.former-of"},
			{"{" + label(stackLabel, "bank") + "}", stackLabel}, {`{"Name":"bank_new"}`, "Name"},
		} {
			s.refused(t, "POST "+kind+"/create", merge(t, base, c.json), c.text)
			s.refused(t, "POST "+s.updatePath(t, kind+used), merge(t, string(s.get(t, kind+used).Spec), c.json), c.text)
		}
	}
	// The first two belong to a powerful service, and a service of the stack bank uses the third.
	for _, path := range []string{"/secrets/shop_agent_key", "/configs/shop_agent_conf", "/configs/shop_lent"} {
		s.refused(t, "POST "+s.updatePath(t, path), merge(t, string(s.get(t, path).Spec), `{"Data":"eA=="}`), "Data")
		s.refused(t, "DELETE "+path, "", "only an admin")
	}
}

func (s *swarm) testPowerful(t *testing.T) {
	const agent, demoted = "/services/shop_agent", "/services/shop_demoted"
	for _, more := range []string{
		inContainer(`"Image":"localhost:5999/other"`), inContainer(`"Args":["/bin/tiny","env"]`),
		inContainer(`"Env":["A=1"]`), inContainer(`"Mounts":null`), `{"Mode":{"Replicated":{"Replicas":0}}}`,
	} {
		s.refused(t, "POST "+s.updatePath(t, agent), merge(t, string(s.get(t, agent).Spec), more), "Mounts")
	}
	s.refused(t, "DELETE "+agent, "", "Mounts")
	s.refused(t, "POST "+s.updatePath(t, demoted)+"&rollback=previous", string(s.get(t, demoted).Spec), "rollback")

	container := "/containers/" + s.container(t, "shop_agent")
	s.refused(t, "POST "+container+"/exec", `{"Cmd":["/bin/tiny","id"]}`, "Mounts")
	s.refused(t, "GET "+container+"/archive?path=/machine", "", "Mounts")
	s.refused(t, "PUT "+container+"/archive?path=/machine", "", "Mounts")
	s.refused(t, "POST "+container+"/attach?logs=1&stdout=1", "", "Mounts")
	s.refused(t, "GET "+container+"/attach/ws", "", "Mounts")
}
