package extension

import (
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

const (
	// MessageRemainingNodes is the message of an update with the reason REMAINING_NODES.
	MessageRemainingNodes = "update in progress on the remaining nodes"

	suffixContent   = " has changed"
	suffixMigration = "; waiting for a task that accepts no connections yet, because it may be migrating its data"
)

// UpdateReason returns why a service is being updated, or UNSTATED if it is not.
func UpdateReason(s *swarmv1.Service) swarmv1.UpdateStatus_Reason {
	switch u := s.GetUpdateStatus(); {
	case u.GetState() != swarmv1.UpdateStatus_UPDATING:
		return swarmv1.UpdateStatus_UNSTATED
	case u.GetReason() != swarmv1.UpdateStatus_UNSTATED:
		return u.GetReason()
	default:
		return reasonInMessage(u.GetMessage())
	}
}

// ContentMessage returns the message of an update with the reason NEW_CONTENT.
func ContentMessage(kind, name string) string { return kind + " " + name + suffixContent }

// MigrationMessage adds to the message of an update that it waits for a task without a time limit.
func MigrationMessage(message string) string { return message + suffixMigration }

// MentionsMigration reports whether the status of an update has a MigrationMessage already.
func MentionsMigration(u *swarmv1.UpdateStatus) bool {
	return strings.HasSuffix(u.GetMessage(), suffixMigration)
}
