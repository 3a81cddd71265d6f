//go:build linux

package access_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab/labtest"
)

const composeFile = `
services:
  web:
    image: ` + image + `
    command: [/bin/tiny, serve]
    environment: {VERSION: "1"}
    secrets: [key]
    configs: [{source: conf, target: /conf}]
    volumes: ["data:/data", /anonymous, {type: tmpfs, target: /tmp}]
    networks: [default, proxy]
    ports: ["8080:80"]
    cap_drop: [NET_RAW]
    ulimits: {nofile: 1024}
    labels: {team: shop}
    logging: {driver: json-file, options: {max-size: 1m}}
    deploy:
      labels: {skep.drain: "0"}
      placement: {constraints: [node.hostname==n2]}
      resources: {limits: {memory: 64M}}
      update_config: {monitor: 1s}
      rollback_config: {monitor: 1s}
networks: {proxy: {external: true}}
volumes: {data: {}}
secrets: {key: {file: ./key}}
configs: {conf: {file: ./conf}}
`

// writeProject returns the path of composeFile, with pairs of an old and a new text replaced in it and its contents.
func writeProject(t *testing.T, replacements ...string) string {
	t.Helper()
	dir, replacer := t.TempDir(), strings.NewReplacer(replacements...)
	for name, text := range map[string]string{"compose.yaml": composeFile, "key": "first-key", "conf": "first-conf"} {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(replacer.Replace(text)), 0o600))
	}
	return filepath.Join(dir, "compose.yaml")
}

// testStack leaves the service shop_web running, beside the admin's services in the stack.
func (s *swarm) testStack(t *testing.T) {
	ci, file := s.deployer, writeProject(t)
	ci.run(t, "stack deploy -d -c "+file+" shop", "Creating service shop_web")
	web := s.container(t, "shop_web")
	ci.run(t, "stack deploy -d -c "+file+" shop", "Updating service shop_web")

	events := fmt.Sprint("events --since 1 --until ", time.Now().Unix()+1)
	for _, u := range []user{ci, s.viewer} {
		for command, text := range map[string]string{
			"stack ls": "shop", "stack ps shop": "shop_web.1", "stack services shop": "8080", "service ls": "shop_web",
			"service ps shop_web": "n2", "service inspect --pretty shop_web": "shop_default",
			"service logs shop_web": "serving", "ps": web, "logs " + web: "serving", "top " + web: "/bin/tiny",
			"inspect " + web: "shop_data", "inspect shop_web": "TaskTemplate", "info": "Is Manager: true",
			"version": "Server", events: "shop_web", "network ls": "shop_default",
			"volume ls": "shop_data", "node ls": "n2",
		} {
			u.mustNotSee(t, "docker "+command, u.run(t, command, text), []string{"bank"})
		}
	}
	ci.run(t, "stats --no-stream", web)
	ci.run(t, "exec "+web+" /bin/tiny cat /conf /run/secrets/key", "first-conffirst-key")
	ci.run(t, "cp "+writeFile(t, "upload", "uploaded")+" "+web+":/data/")
	ci.run(t, "cp "+web+":/data/upload -", "uploaded")
}

func (s *swarm) testService(t *testing.T) {
	ci := s.deployer
	ci.run(t, "service create -d --name shop_cli --label "+stackLabel+"=shop --label skep.drain=0 -p 8081:80 "+
		"--network shop_default --network proxy --secret shop_key --config shop_conf --mount src=shop_cli,dst=/data "+
		"--replicas 0 --update-monitor 1s --rollback-monitor 1s -e VERSION=1 "+image+" /bin/tiny serve")
	ci.run(t, "service update -d --env-add VERSION=2 shop_cli")
	ci.run(t, "service inspect -f {{.Spec.TaskTemplate.ContainerSpec.Env}} shop_cli", "VERSION=2")
	ci.run(t, "service rollback -d shop_cli")
	ci.run(t, "service scale shop_cli=1", "converged")
	ci.run(t, "exec "+s.container(t, "shop_cli")+" /bin/tiny env", "VERSION=1")
	ci.run(t, "service rm shop_cli")
}

// testDeploy takes over the stack of testStack, and removes it in the end.
func (s *swarm) testDeploy(t *testing.T) {
	ci := s.deployer
	s.docker(t, "service rm shop_agent shop_plain shop_demoted shop_idle shop_last bank_db")
	changed := writeProject(t, `"1"`, `"2"`, "first-", "second-", "/anonymous,", `/anonymous, ".:/project",`)
	if _, err := ci.Skep("deploy", "--dry-run", "-f", changed, "shop"); err == nil ||
		!strings.Contains(err.Error(), "exit status 2") || !strings.Contains(err.Error(), "VERSION") {
		t.Errorf("got %v, want a plan with changes", err)
	}
	_, err := ci.Skep("deploy", "-y", "-f", changed, "shop")
	must(t, err)
	const show = " /bin/tiny cat /conf /run/secrets/key /data/upload"
	ci.run(t, "exec "+s.container(t, "shop_web")+show, "second-confsecond-keyuploaded")
	ci.run(t, "exec "+s.container(t, "shop_web")+" /bin/tiny cat /project/conf", "second-conf")
	_, err = ci.Skep("deploy", "--dry-run", "-f", changed, "shop")
	must(t, err)

	broken := writeProject(t, "serve]", `exit, "3"]`, "first-", "third-")
	_, err = ci.Skep("deploy", "-y", "--rollback", "-f", broken, "shop")
	if err == nil || !strings.Contains(err.Error(), "rolled back") || strings.Contains(err.Error(), "role") {
		t.Errorf("got %v, want a rollback", err)
	}
	ci.run(t, "exec "+s.container(t, "shop_web")+show, "second-confsecond-keyuploaded")

	ci.run(t, "stack rm shop")
	eventually(t, func() error {
		for _, path := range []string{"/services", "/networks", "/secrets", "/configs"} {
			var left []object
			err := labtest.Get(s.admin.Host, path+"?"+labtest.Filters("label="+stackLabel+"=shop"), &left)
			if err != nil || len(left) > 0 {
				return fmt.Errorf("%s of the stack: %d, %v", path, len(left), err)
			}
		}
		return nil
	})
}
