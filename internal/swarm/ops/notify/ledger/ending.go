package ledger

import (
	"fmt"
	"strings"

	"github.com/skep/skep/internal/swarm/model/finding"
)

// ending returns the first sentence of the message at the end of a fault. It claims no more than the verdict shows.
func ending(key string, scope finding.Scope, verdict finding.Verdict) string {
	if verdict == finding.Removed {
		return removal(scope)
	}
	switch scope.Kind {
	case finding.InLeader:
		return "The swarm has a leader again."
	case finding.InPresence:
		return fmt.Sprintf("Node %s is back.", scope.Node)
	case finding.InDisk:
		return fmt.Sprintf("The disk with %s on %s has room again.", scope.Part, scope.Node)
	case finding.InPath:
		return fmt.Sprintf("The path from %s to %s, port %s, works again.", scope.Node, scope.Peer, scope.Part)
	case finding.InService:
		return fmt.Sprintf("The %s works again.", scope.Owner)
	case finding.InRestore:
		return fmt.Sprintf("The restore of %s has ended.", scope.Owner)
	case finding.InStandby:
		return fmt.Sprintf("The standby of %s is up to date.", scope.Owner)
	case finding.InFailover:
		return fmt.Sprintf("The %s is ready for a failover.", scope.Owner)
	case finding.InFailovers:
		return "One obstacle to the failover of several stacks is gone."
	case finding.InSnapshot:
		return fmt.Sprintf("The %s has a new snapshot.", scope.Owner)
	case finding.InTest:
		return fmt.Sprintf("A snapshot of %s has passed its test.", scope.Owner)
	case finding.InSchedule:
		return "Snapshots are saved again."
	case finding.InUpkeep:
		return "The repository of the snapshots has passed its check."
	default:
	}
	check, _, _ := strings.Cut(key, "/")
	fault := strings.TrimSpace(check + " fault")
	switch {
	case scope.Owner != "":
		return fmt.Sprintf("One %s of %s is over.", fault, scope.Owner)
	case scope.Node != "":
		return fmt.Sprintf("One %s on %s is over.", fault, scope.Node)
	}
	return fmt.Sprintf("One %s is over.", fault)
}

// removal returns the sentence for a scope that no longer exists.
func removal(scope finding.Scope) string {
	switch scope.Kind {
	case finding.InDisk:
		return fmt.Sprintf("The swarm no longer uses %s on %s.", scope.Part, scope.Node)
	case finding.InPath:
		return fmt.Sprintf("The path from %s to %s, port %s, is no longer probed.", scope.Node, scope.Peer, scope.Part)
	case finding.InService:
		if scope.Node != "" {
			return fmt.Sprintf("The %s no longer runs on %s.", scope.Owner, scope.Node)
		}
		return fmt.Sprintf("The %s was removed, or is no longer meant to run.", scope.Owner)
	case finding.InStandby, finding.InRound:
		return fmt.Sprintf("The %s was removed, or no longer asks for a standby.", scope.Owner)
	case finding.InFailover:
		return fmt.Sprintf("The %s was removed, or no longer asks for a failover.", scope.Owner)
	case finding.InSnapshot:
		return fmt.Sprintf("The %s was removed, or is no longer meant to be saved.", scope.Owner)
	case finding.InTest:
		return fmt.Sprintf("The %s was removed, or its snapshots are no longer tested.", scope.Owner)
	case finding.InSchedule, finding.InUpkeep:
		return "The swarm no longer uses that repository for snapshots."
	case finding.InRestore, finding.InData:
		return fmt.Sprintf("The %s was removed.", scope.Owner)
	default:
		return fmt.Sprintf("Node %s was removed from the swarm.", scope.Node)
	}
}
