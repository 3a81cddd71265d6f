package volumecontroller_test

import (
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

const directory = "/srv/db"

func waiting() option { return labeled(skeplabel.VolumePolicy, "wait") }

func TestDirectory_hasAHomeWhileALabeledServiceWritesToIt(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.fill("n1", directory, "")
		s.fill("n2", directory, "rows")
		s.deploy("db", mounting(directory+"/", "data"), waiting())
		s.deploy("backup", mounting(directory+":ro"))
		s.wantRunning("db", "n2")
		s.wantRunning("backup", "n2")

		s.setAvailability("n2", swarmv1.NodeSpec_DRAIN)
		s.wantRunning("backup", "n1")
		s.wantRunning("db", "n1") // the drain has taken its volume there

		s.remove("db")
		s.setUp("n1", false)
		s.wantRunning("backup", "n3")
	})
}

func TestDirectory_thatIsEmptyGetsItsHomeWhereItExists(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.fill("n3", directory, "")
		s.deploy("busy", replicas(2), constrained("node.id==n3"))
		s.deploy("db", mounting(directory), waiting())
		s.wantRunning("db", "n3")

		token := s.record(directory).Token
		s.engines.change("n3", func(d *disk) { d.tokens[directory] = "of the mount point" })
		s.failTask()
		s.wantWaiting("db", "vanished from n3", "mount its disk")
		s.engines.change("n3", func(d *disk) { d.tokens[directory] = token })
		s.wantRunning("db", "n3")
	})
}

func TestDirectory_onANetworkFileSystemHasNoHome(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		for _, node := range []string{"n2", "n3"} {
			s.engines.change(node, func(d *disk) { d.volumes[directory], d.shared[directory] = "rows", true })
		}
		s.fill("n1", directory, "")
		s.deploy("db", mounting(directory), waiting())
		first := s.nodesOf("db")[0]
		s.deploy("busy", replicas(3), constrained("node.id=="+first))
		s.wantRunning("busy", first, first, first)
		s.failTask()
		s.wantRunning("db", first)
		s.setUp(first, false)
		s.setUp(s.nodesOf("db")[0], false)
		s.wantWaiting("db", "network file system that every suitable node lacks")
	})
}

func TestDirectory_withoutTheLabelKeepsItsReplicaWhileItsNodeCanRunIt(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		s.deploy("db", mounting(directory))
		first := s.nodesOf("db")[0]
		s.deploy("busy", replicas(3), constrained("node.id=="+first))
		s.deploy("db", mounting(directory), func(spec *swarmv1.ServiceSpec) { spec.Task.ForceUpdate++ })
		s.wantRunning("db", first)
		if left := extension.NotesOf(s.wanted("db")[0]).LeftNode; left != "" {
			s.Errorf("it has left %s", left)
		}
		s.setUp(first, false)
		if next := s.nodesOf("db")[0]; extension.NotesOf(s.wanted("db")[0]).LeftNode != first {
			s.Errorf("on %s, it does not say that it has left %s", next, first)
		}
	})
}

func TestDirectory_thatWasCopiedByHandIsJoinedByTheVolumesOfItsReplica(t *testing.T) {
	inSwarm(t, func(s *swarm) {
		mounts := mounting("data", "log", directory)
		s.fill("n2", directory, "rows")
		s.deploy("db", mounts, waiting())
		s.wantRunning("db", "n2")
		s.deploy("db", mounts, waiting(), replicas(0))
		s.wantRunning("db")
		s.fill("n1", directory, "rows")
		s.use(directory, "n1")
		s.deploy("db", mounts, waiting())
		s.wantWaiting("db", "skep volume move data n1")
		s.move("data", "n1")
		s.wantRunning("db", "n1")
	})
}
