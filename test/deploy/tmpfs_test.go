//go:build linux

package deploy_test

import (
	"strings"
	"testing"
)

const tmpfsFile = `
services:
  app:
    image: tiny:1
    command: tiny sleep
    user: "1000:1000"
    read_only: true
    tmpfs: ["/run/app:uid=1000,gid=1001,mode=0700,size=1m,exec"]
`

func testTmpfsOwner(t *testing.T, s *swarm) {
	p := s.newProject(t, "owner")
	p.write(t, "compose.yaml", tmpfsFile)
	p.deploy(t, succeeded)
	p.wantOutput(t, "owner_app", "", "touch", "/run/app/file")
	const mounted = " /run/app tmpfs rw,nosuid,nodev,relatime,size=1024k,mode=700,uid=1000,gid=1001"
	task := "owner_app.1." + p.running(t, "owner_app")[0]
	mounts := p.docker(t, "exec", task, "tiny", "cat", "/proc/mounts")
	must(t, contains(strings.ReplaceAll(mounts, ",seclabel", ""), mounted))
	p.wantNoChange(t)
	p.docker(t, "stack", "rm", p.name)
}
