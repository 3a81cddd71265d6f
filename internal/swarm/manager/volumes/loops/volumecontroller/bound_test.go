package volumecontroller_test

import (
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// boundTo gives the first mount of a service the driver options that bind it to a directory.
func boundTo(dir string) option {
	return func(spec *swarmv1.ServiceSpec) {
		driver := &swarmv1.Driver{Name: "local", Options: map[string]string{"type": "none", "o": "bind", "device": dir}}
		spec.GetTask().GetContainer().GetMounts()[0].VolumeOptions = &swarmv1.Mount_VolumeOptions{DriverConfig: driver}
	}
}

func TestBoundVolume_isFoundWhereItsDirectoryHasFiles(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.fill("n1", directory, "")
		s.fill("n3", directory, "rows")
		s.deploy("db", mounting("data"), boundTo(directory))
		s.wantRunning("db", "n3")
		s.wantContent("n3", "data", "rows")
	})
}

func TestBoundVolume_startsOnANodeThatHasItsDirectory(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.fill("n3", directory, "")
		s.deploy("db", mounting("data"), boundTo(directory))
		s.wantRunning("db", "n3")
	})
}

func TestBoundVolume_waitsForAChoiceIfTwoNodesHaveFiles(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.fill("n2", directory, "rows")
		s.fill("n3", directory, "other rows")
		s.deploy("db", mounting("data"), boundTo(directory))
		s.wantWaiting("db", "skep volume use data NODE")
	})
}

func TestStandby_goesToTheNodeThatTheSchedulerWouldChoose(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.fill("n2", "posts", "rows")
		s.deploy("blog", mounting("posts"), labeled(swarmv1.LabelStack, "blog"))
		s.wantRunning("blog", "n2")
		s.member("db", mounting("data"), withStandby())
		s.wantStandbys(settleTime, "n3 rows")
	})
}
