//go:build linux

package access_test

import (
	"net/http"
	"strings"
	"testing"
)

func (s *swarm) testCalls(t *testing.T) {
	s.keepUnchanged(t)
	const needsAdmin = "that needs the role admin"
	own := s.container(t, "shop_plain")
	for _, field := range []string{
		`"Init":false`, `"Binds":["` + s.machineDir + `:/m"]`, `"VolumesFrom":["bank_loose"]`, `"VolumeDriver":"other"`,
		`"Mounts":[{"Type":"volume","Source":"bank_data","Target":"/m"}]`, `"CapAdd":["SYS_ADMIN"]`,
		`"Privileged":true`, `"Devices":[{"PathOnHost":"/dev/null","PathInContainer":"/d"}]`,
		`"DeviceCgroupRules":["c 1:3 r"]`, `"DeviceRequests":[{"Count":1}]`, `"SecurityOpt":["seccomp=unconfined"]`,
		`"MaskedPaths":[]`, `"ReadonlyPaths":[]`, `"Annotations":{"a":"b"}`, `"Links":["bank_loose:a"]`,
		`"NetworkMode":"host"`, `"PidMode":"host"`, `"IpcMode":"host"`, `"UTSMode":"host"`, `"UsernsMode":"host"`,
		`"CgroupnsMode":"host"`, `"NetworkMode":"container:bank_loose"`, `"PidMode":"container:bank_loose"`,
		`"IpcMode":"container:bank_loose"`,
	} {
		body := `{"Image":"` + image + `","Cmd":["/bin/tiny","id"],"HostConfig":{` + field + `}}`
		s.refused(t, "POST /containers/create", body, needsAdmin)
	}
	forged := label("com.docker.swarm.service.id", s.get(t, "/services/shop_plain").ID)
	s.refused(t, "POST /containers/create", `{"Image":"`+image+`","Cmd":["id"],`+forged+`}`, needsAdmin)

	s.refused(t, "POST /containers/"+own+"/exec", `{"Cmd":["/bin/tiny","id"],"Privileged":true}`, "Privileged")
	s.refused(t, "POST /containers/"+own+"/exec", `{"Cmd":["/bin/tiny","id"],"privileged":true}`, "privileged")
	for _, u := range []user{s.deployer, s.viewer, s.auditor} {
		u.refused(t, "GET /containers/"+own+"/top?ps_args=e", "", "ps_args")
	}
	for _, more := range []string{`{"Role":"manager"}`, "{" + label("skep.engine", "tcp://localhost:5999") + "}"} {
		spec := merge(t, string(s.get(t, "/nodes/n2").Spec), more)
		s.refused(t, "POST "+s.updatePath(t, "/nodes/n2"), spec, needsAdmin)
	}
	s.refused(t, "POST "+s.updatePath(t, "/swarm")+"&rotateWorkerToken=1", string(s.get(t, "/swarm").Spec), needsAdmin)
	s.refused(t, "POST /networks/bank_net/connect", `{"Container":"`+own+`"}`, needsAdmin)
	s.refused(t, "POST /networks/proxy/disconnect", `{"Container":"`+own+`"}`, needsAdmin)
	s.refused(t, "POST /containers/"+own+"/update", `{"CpuShares":2}`, needsAdmin)
	s.refused(t, "POST /volumes/create", `{"Name":"shop_new"}`, needsAdmin)

	const calls = `POST /containers/OWN/rename?name=other, POST /commit?container=OWN, GET /containers/OWN/export,
		POST /containers/OWN/kill, DELETE /containers/OWN?force=1, POST /containers/bank_loose/start,
		POST /build, POST /session, POST /grpc, POST /images/IMAGE/tag?repo=other, POST /images/load,
		POST /images/create?fromSrc=-, POST /images/create?fromImage=IMAGE, DELETE /images/IMAGE?force=1,
		POST /images/IMAGE/push, GET /images/IMAGE/get, GET /images/get?names=IMAGE, GET /images/json,
		GET /swarm, GET /v1.44/swarm, GET /swarm/, GET /services/../swarm, GET /swarm/unlockkey, POST /swarm/init,
		POST /swarm/join, POST /swarm/leave, POST /swarm/unlock, POST /swarm/listen, DELETE /nodes/n2?force=1,
		GET /plugins, POST /plugins/pull?remote=IMAGE, POST /plugins/create?name=other, POST /plugins/other/enable,
		POST /containers/prune, POST /images/prune, POST /volumes/prune, POST /networks/prune, POST /build/prune,
		DELETE /volumes/shop_root, GET /system/df, GET /skep/doctor, GET /skep/users, GET /route/of/a/later/release`
	for call := range strings.SplitSeq(strings.NewReplacer("OWN", own, "IMAGE", image).Replace(calls), ",") {
		s.refused(t, strings.TrimSpace(call), "", needsAdmin)
	}
	// Deployers may use these in their own tasks.
	for _, u := range []user{s.viewer, s.auditor} {
		u.refused(t, "GET /containers/"+own+"/archive?path=/bin", "", "that needs the role deployer")
		u.refused(t, "GET /containers/"+own+"/attach/ws", "", "that needs the role deployer")
		u.refused(t, "GET /configs", "", "that needs the role deployer")
	}
}

// testForeign asks for foreign objects by name, ID and prefix. The answer must be that for a missing object.
func (s *swarm) testForeign(t *testing.T) {
	s.keepUnchanged(t)
	const containerCalls = `GET @/json,GET @/logs?stdout=1,GET @/top,GET @/stats?stream=0,GET @/archive?path=/data,` +
		`PUT @/archive?path=/data,GET @/attach/ws,POST @/attach?logs=1&stdout=1,POST @/exec`
	const updates = "GET @,DELETE @,POST @/update?version=1"
	task := s.container(t, "bank_db")
	for _, c := range []struct{ kind, name, inspect, calls string }{
		{"/services/", "bank_db", "", updates + ",GET @/logs?stdout=1"},
		{"/tasks/", task[strings.LastIndex(task, ".")+1:], "", "GET @,GET @/logs?stdout=1"},
		{"/secrets/", "bank_key", "", updates + ",POST @/compare"},
		{"/configs/", "bank_conf", "", updates},
		{"/networks/", "bank_net", "", "GET @,DELETE @"},
		{"/containers/", task, "/json", containerCalls},
		{"/containers/", "bank_loose", "/json", containerCalls},
		{"/volumes/", "bank_data", "", "GET @"},
		{"/skep/volumes/", "bank_data", "", "GET @"},
	} {
		refs := []string{c.name}
		if id := s.get(t, c.kind+c.name+c.inspect).ID; id != "" {
			refs = append(refs, id, id[:12])
		}
		for _, ref := range refs {
			for call := range strings.SplitSeq(c.calls, ",") {
				s.deployer.findsNothing(t, strings.Replace(call, "@", c.kind+"@", 1), ref)
				s.viewer.findsNothing(t, strings.Replace(call, "@", c.kind+"@", 1), ref)
			}
		}
	}
}

// findsNothing checks that a request with ref in the place of "@" is answered like one for a missing object.
func (u user) findsNothing(t *testing.T, request, ref string) {
	t.Helper()
	const missing = "missing0"
	status, answer := u.ask(t, strings.Replace(request, "@", ref, 1), "{}")
	wantStatus, want := u.ask(t, strings.Replace(request, "@", missing, 1), "{}")
	isRefused := status == http.StatusNotFound || status == http.StatusForbidden && u.role == "viewer"
	if !isRefused || status != wantStatus || answer != strings.ReplaceAll(want, missing, ref) {
		t.Errorf("%s: %s with %s: got %d %.300s; a missing one gets %d %s",
			u.Name, request, ref, status, answer, wantStatus, want)
	}
}
