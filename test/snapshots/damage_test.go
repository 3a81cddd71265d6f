//go:build linux

package snapshots_test

import (
	"regexp"
	"strings"
)

// reportsDamageUntilItIsRepaired follows the remedy of the fault. The repair cuts the damaged data out of the blog's last
// snapshot, which must then no longer be listed.
func reportsDamageUntilItIsRepaired(s *swarm) {
	const fault = "The repository of the snapshots is damaged"
	s.Run("head -c 3M /dev/urandom >table && docker cp table blog_web.1:/named/ && touch before")
	damaged := regexp.MustCompile(`blog as (\w+)`).FindStringSubmatch(s.snapshot("n1", "create blog"))[1]
	pack := strings.TrimSpace(s.Run("find $RESTIC_REPOSITORY/data -type f -newer before -size +2M"))
	s.Run("printf damage | dd of=" + pack + " bs=1 seek=1000000 conv=notrunc")

	s.want(s.refused("n3", "check"), "damaged", "skep snapshot check")
	s.Until("$SKEP doctor | grep '" + fault + "'")
	s.want(s.refused("n2", "create blog"), "cannot be read back") // it shares the damaged data

	restic := conda(s.T, "restic") + " --no-cache "
	advice := s.record("! " + restic + "check --read-data")
	for _, command := range regexp.MustCompile(`(?m)^restic (repair .*)$`).FindAllStringSubmatch(advice, -1) {
		s.record(restic + command[1])
	}
	s.wantNo(s.snapshot("n2", "ls blog"), damaged)
	s.snapshot("n2", "create blog")
	s.want(s.record("! $SKEP doctor"), fault)

	s.snapshot("n2", "check")
	s.Until("$SKEP doctor --json >report; grep -q Findings report && ! grep '" + fault + "' report")
	s.Run("docker exec blog_web.1 tiny remove /named/table")
	s.snapshot("n1", "restore -y blog")
	s.Run("docker cp blog_web.1:/named/table restored && cmp table restored")
}
