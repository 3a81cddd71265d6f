//go:build linux

package snapshots_test

import (
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/swarm/model/snapshot"
)

func TestSnapshots_doTheChoresOfAYear(t *testing.T) {
	s := newProduction(t, appendOnly(t, debianRestic(t)))
	s.want(s.refused("n2", "setup $REPO"), "set RESTIC_CACERT")
	// The managers must not need the file.
	s.record("cp vault.crt ca && RESTIC_CACERT=ca " + s.command("n2", "setup --keep all $REPO "+rarely) + " && rm ca")
	for _, step := range []func(*swarm){
		exportsFiles, refreshesStaging, testsBySchedule, failsTestOnBadData, removesKilledTest, savesBesideASlowStack,
		prunesFromATrustedMachine, failsTestOnDamage,
	} {
		step(s)
	}
	hidesCredentials(s)
}

func exportsFiles(s *swarm) {
	s.write("shop", "later", "named", "path")
	s.want(s.Run(s.command("n1", "export shop named row")+" | tar -xO"), "named-saved")
	s.want(s.Run(s.command("n3", "export -o path.tar shop /srv/shop/data")+" && tar -xOf path.tar"), "path-saved")
	s.want(s.refused("n1", "export -o path.tar shop named missing"), "shop_named has no missing")
	s.want(s.Run("tar -tf path.tar"), "row")
	s.want(s.refused("n1", "export shop cache"), "opted out")
	s.want(s.refused("n1", "export shop other"), "it has /srv/shop/data, shop_named")
	s.write("shop", "saved", "named", "path")
}

func refreshesStaging(s *swarm) {
	s.In("n2", "cp -r shop /srv/staging && cd /srv/staging && sed -i s/8080/8081/ compose.yaml && RELEASE=7 TOKEN=token-7 $SKEP deploy")
	s.write("staging", "old", "named", "anonymous", "path", "cache")
	production := s.Run(tiny("shop", "id"))
	plan := s.snapshot("n3", "restore -y --as staging shop")
	s.want(plan, "staging_named gets the data of shop_named", "/srv/staging/data gets the data of /srv/shop/data", "staging_cache stays")
	s.wantNo(plan, "rehearsal")
	s.wantShop("staging", "7")
	s.want(s.Run("docker service inspect staging_web"), `"PublishedPort": 8081`)
	s.want(s.Run(tiny("shop", "id")), regexp.MustCompile(`host=\w+`).FindString(production))

	s.write("staging", "old", "named", "anonymous", "path")
	s.Run("$SKEP volume export --stack shop -o shop.tar && docker service scale -d staging_web=0")
	s.Until("$SKEP volume import --yes --stack staging -i shop.tar")
	s.Run("docker service scale -d staging_web=1")
	s.Until(tiny("staging", "echo"))
	s.wantShop("staging", "7")
	s.snapshot("n1", "create staging")
	s.Run("docker stack rm staging")
}

// leftovers is a script that prints all that tests have left in the swarm, and on the machine that runs it.
const leftovers = `(for kind in service network secret config; do docker $kind ls; done; $SKEP volume ls
	find /srv $(DOCKER_HOST= docker info -f {{.DockerRootDir}})/volumes) | grep skep-test || true`

func (s *swarm) wantNoTest() {
	s.T.Helper()
	for _, m := range s.Lab.Machines() {
		s.wantNo(s.In(m.Name, leftovers), "skep-test")
	}
	s.wantNo(s.In("n1", "ls /srv"), "shop")
}

func testsBySchedule(s *swarm) {
	production := s.Run(tiny("shop", "id"))
	s.snapshot("n1", "setup --test '@every 24h'")
	for _, stack := range []string{"blog", "shop"} {
		o := s.awaitOverview(func(o snapshot.Overview) bool { return !o.Tests[stack].Tried.IsZero() })
		if test := o.Tests[stack]; test.Error != "" || test.ID != o.Stacks[stack].ID || test.Took == 0 {
			s.T.Fatalf("the test of %s has the result %+v", stack, test)
		}
	}
	s.snapshot("n1", "setup --test off")
	s.wantNoTest()
	s.want(s.Run("$SKEP doctor || true"), `shop .* ago, took \d`)
	s.want(s.Run(tiny("shop", "id")), regexp.MustCompile(`host=\w+`).FindString(production))
}

func failsTestOnBadData(s *swarm) {
	const fault = "The snapshot of stack blog has failed its test"
	s.Run("docker service create -d --name blog_check -l com.docker.stack.namespace=blog --restart-condition on-failure " +
		"--restart-delay 1s --restart-max-attempts 1 --mount src=blog_named,dst=/named tiny:1 tiny cat /named/row")
	web := s.Run("docker service ps -q blog_web")
	s.want(s.Run("cd blog && $SKEP deploy -f compose.yaml -f cache.yaml"), "blog_web: only records that it depends on cache")
	s.want(s.Run("docker service ps -q blog_web"), "^"+web+"$")
	s.Until("docker service ps blog_check | grep Complete")
	s.Run(tiny("blog", "remove /named/row"))
	s.snapshot("n1", "create blog")
	s.want(s.refused("n2", "test blog"), "the service check fails on the restored data.*exit", "/named/row: no such file")
	s.Until("$SKEP doctor | grep '" + fault + "'")
	s.wantNo(s.Run("$SKEP doctor || true"), "no such file")

	s.Run("docker service update -d --label-add skep.snapshot-test=false blog_check")
	s.want(s.snapshot("n3", "test blog"), "has passed in", "Only kept running.*: cache and web")
	s.Until("$SKEP doctor --json >report; grep -q Findings report && ! grep '" + fault + "' report")
	s.wantNoTest()
	s.Run("docker service rm blog_check blog_cache")
	s.write("blog", "saved", "named")
}

func removesKilledTest(s *swarm) {
	s.interrupt("n1", "test shop", "docker service ls | grep 'skep-test.*1/1'")
	s.Start("n1", s.Exe)
	s.awaitNodes("shop")
	s.Until("docker service ls >services && ! grep skep-test services")
	s.Until("$SKEP volume ls >volumes && ! grep skep-test volumes")
	s.wantNoTest()
}

// savesBesideASlowStack has an upload that would take four minutes within the limit.
func savesBesideASlowStack(s *swarm) {
	s.grow("shop")
	s.want(s.snapshot("n1", "setup --limit-upload 256k"), "at most 256KiB a second")
	before := s.listed()["shop"]
	slow := s.Process(lab.Hub, s.Exe, "snapshot", "create", "-H", s.Host("n1"), "shop")
	s.awaitOverview(func(o snapshot.Overview) bool { return !o.Stacks["shop"].Working.IsZero() })
	s.snapshot("n1", "create blog")
	s.wantListed("shop", before)
	s.Must(slow.Proc().Kill())
	s.snapshot("n1", "setup --limit-upload 0")
	s.snapshot("n1", "create shop")
}

// prunesFromATrustedMachine is the manual's recipe.
func prunesFromATrustedMachine(s *swarm) {
	s.Run(tiny("shop", "remove /named/large"))
	s.snapshot("n1", "create shop")
	before := s.listed()
	mebibytes := func() int {
		size, err := strconv.Atoi(strings.TrimSpace(s.Run("du -sm $RESTIC_REPOSITORY | cut -f1")))
		s.Must(err)
		return size
	}
	size := mebibytes()

	// An intruder has the managers' credentials. These cannot delete, and forged snapshots displace no real ones.
	s.want(s.record("! RESTIC_CACERT=vault.crt $SKEP snapshot prune --yes --remove shop $REPO"), "refuses deletions")
	host := regexp.MustCompile(`skep-\w+`).FindString(s.Run("$RESTIC snapshots --json | grep -o 'hostname.:.[^,]*'"))
	s.Run("echo forged | $RESTIC backup --stdin --stdin-filename shop.json --tag skep-manifest --time '2099-01-01 00:00:00' --host " + host)
	s.want(s.record("$SKEP snapshot prune --yes --keep within=30d,monthly=12 $RESTIC_REPOSITORY"), "deletes 0 snapshots")
	s.want(s.record("! $SKEP snapshot prune --keep last=1 $RESTIC_REPOSITORY </dev/null"), "This deletes", "add --yes")
	s.wantListed("shop", before["shop"])

	s.want(s.record("$SKEP snapshot prune --yes --keep last=2 --remove staging $RESTIC_REPOSITORY"), "forged snapshots", "room is free")
	s.wantListed("shop", before["shop"][len(before["shop"])-1:])
	s.wantListed("staging", nil)
	if now := mebibytes(); size-now < 30 {
		s.T.Errorf("the repository had %d MiB, and has %d", size, now)
	}
	s.want(s.Run(s.command("n2", "export shop named row")+" | tar -xO"), "named-saved")
	s.snapshot("n2", "check")
}

func failsTestOnDamage(s *swarm) {
	s.Run("head -c 3M /dev/urandom >table && docker cp table blog_web.1:/named/ && touch before")
	s.snapshot("n1", "create blog")
	pack := strings.TrimSpace(s.Run("find $RESTIC_REPOSITORY/data -type f -newer before -size +2M"))
	s.Run("printf damage | dd of=" + pack + " bs=1 seek=2500000 conv=notrunc")
	s.want(s.refused("n3", "test blog"), "the repository is damaged")
	s.Until("$SKEP doctor | grep 'The repository of the snapshots is damaged'")
	s.want(s.refused("n3", "export -o blog.tar blog named"), "verification failed")
	s.Run("! test -e blog.tar")
	s.wantNoTest()
}
