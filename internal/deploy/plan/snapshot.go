package plan

import (
	"cmp"
	"regexp"
	"slices"

	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// restoreCommand matches the commands that are safe to advise. Deployers can write any text into the label.
var restoreCommand = regexp.MustCompile(`^` + skeplabel.HeldByRestore + `(--(as|node) [\w.-]+ ?|[0-9a-f]{8} ?)+$`)

// checkSnapshots refuses a stack during a restore, and points to snapshots if a database gets another image.
func (p *planner) checkSnapshots() {
	for _, s := range p.have.Services {
		if p.isOwn(s.Spec.Labels) && skeplabel.IsRestoring(s.Spec.Labels) {
			p.refuse("service %s is held by a restore that has not ended: wait for it, or repeat it (%s). To give up, with "+
				"data that may be half restored: docker service update --label-rm %s %[1]s", s.Spec.Name,
				cmp.Or(restoreCommand.FindString(s.Spec.Labels[skeplabel.HeldLabel]), skeplabel.HeldByRestore+"ID"), skeplabel.HeldLabel)
		}
	}
	for _, want := range p.want.Services {
		s := p.planned(want.Spec.Name)
		hasNewImage := slices.ContainsFunc(s.Fields, func(f Field) bool { return f.Path == "Image" })
		switch {
		case !p.have.Skep, len(p.problems) > 0, s.Job, !hasNewImage, localvolume.UnsharedVolume(p.asManagersSee(want.Spec)) == "":
		case p.Restores != 0:
			p.warn("service %s gets an earlier image, which may not read the data that a later one has written; to take the data "+
				"back too, run skep snapshot ls %s and skep snapshot restore ID instead", s.Name, p.Stack)
		case !want.Built && want.Spec.Labels[skeplabel.Snapshot] != "false":
			p.note("a new image may convert its data for good; to have a way back, first run skep snapshot create %s", p.Stack)
		}
	}
}
