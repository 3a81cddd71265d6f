package userapi_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/skep/skep/internal/swarm/access"
)

func grantedDeployer() *access.User {
	u := deployer()
	u.ProjectMounts = true
	return u
}

// withPath returns shop_web as an admin's deploy stores it with a path of the project in /srv/shop.
func withPath(key, source string) string {
	layout := fmt.Sprintf(`{"Root":{"Node":"n1","Dir":"/srv/shop"},"Places":{%q:{"Source":%q,"Node":"n1"}}}`, key, source)
	labels := fmt.Sprintf(`"Labels":{"skep-deploy.paths":%q,"skep-deploy.data-paths":%q,`, layout, `["`+source+`"]`)
	mounts := fmt.Sprintf(`"Mounts":[{"Type":"bind","Source":%q,"Target":"/d","BindOptions":{"CreateMountpoint":true}}]`, source)
	return strings.Replace(service("shop_web", mounts), `"Labels":{`, labels, 1)
}

func TestProjectMounts_letADeployerReleaseAndRollBack(t *testing.T) {
	m := newManager(t)
	spec := withPath("uploads", "/srv/shop/uploads")
	m.create("services", spec)
	m.run("shop_web")
	release := strings.Replace(spec, "busybox", "busybox:2", 1)
	m.refused(deployer(), m.update("services", "shop_web"), release, 403, "--project-mounts")
	m.must(grantedDeployer(), m.update("services", "shop_web"), release)
	_, answer := m.call(grantedDeployer(), "POST /containers/shop_web/exec", `{"Cmd":["ls"]}`)
	if !strings.Contains(m.takeAsked(), "/exec") {
		t.Errorf("an exec has not reached the engine: %s", answer)
	}
	m.must(grantedDeployer(), m.update("services", "shop_web")+"&rollback=previous", "{}")

	m.must(nil, m.update("services", "shop_web"), service("shop_web"))
	m.refused(grantedDeployer(), m.update("services", "shop_web")+"&rollback=previous", "{}", 403, "type bind")
	m.refused(grantedDeployer(), m.update("services", "shop_web"), spec, 403, "type bind")
	m.refused(grantedDeployer(), "POST /containers/shop_web/exec", `{"Cmd":["ls"]}`, 403, "type bind")
}

func TestProjectMounts_cannotBeWidened(t *testing.T) {
	m := newManager(t)
	spec := withPath("uploads", "/srv/shop/uploads")
	m.create("services", spec)
	for _, c := range [][3]string{
		{"uploads", "other", "type bind"},
		{`"/d"`, `"/e"`, "type bind"},
		{`"CreateMountpoint":true`, `"Propagation":"rshared"`, "type bind"},
		{`\"Dir\"`, `\"Home\":\"/etc\",\"Dir\"`, "skep-deploy.paths"},
		{`{\"uploads\"`, `{\"shop/uploads\"`, "skep-deploy.paths"},
		{`[\"`, `[\"/opt\",\"`, "skep-deploy.data-paths"},
		{`"skep-deploy.paths"`, `"skep-deploy.pinned":"true","skep-deploy.paths"`, "skep-deploy.pinned"},
	} {
		m.refused(grantedDeployer(), m.update("services", "shop_web"), strings.ReplaceAll(spec, c[0], c[1]), 403, c[2])
	}
	second := strings.Replace(spec, "shop_web", "shop_two", 1)
	m.refused(grantedDeployer(), "POST /services/create", second, 403, "type bind")
	onlyLabels := strings.Replace(service("shop_two"), `"Labels":{`, `"Labels":{"skep-deploy.data-paths":"[\"/opt\"]",`, 1)
	m.refused(deployer(), "POST /services/create", onlyLabels, 403, "skep-deploy.data-paths")

	m.create("services", service("bank_web", `"Mounts":[{"Type":"bind","Source":"/srv/shop/uploads/a","Target":"/a"}]`))
	m.refused(grantedDeployer(), m.update("services", "shop_web"), spec, 403, "symbolic link")
}

func TestProjectMounts_coverOnlyPathsBelowTheProject(t *testing.T) {
	for _, spec := range []string{
		withPath("../a", "/srv/a"), withPath("~/a", "/root/a"), withPath(".", "/srv/shop"),
		withPath("docker.sock", "/var/run/docker.sock"), withPath("{{.Task.Slot}}", "/srv/shop/{{.Task.Slot}}"),
		strings.Replace(withPath("a", "/srv/shop/a"), "skep-deploy.data-paths", "other", 1),
		strings.Replace(withPath("a", "/srv/shop/a"), "skep-deploy.paths", "other", 1),
	} {
		m := newManager(t)
		m.create("services", spec)
		m.refused(grantedDeployer(), m.update("services", "shop_web"), spec, 403, "only an admin")
	}
}
