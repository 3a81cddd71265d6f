package access

import (
	"fmt"

	"github.com/containerd/errdefs"
)

// Denied returns the error for something that a role does not allow. The audit log quotes its text, which must have
// no values of environments, commands or secrets.
func Denied(format string, args ...any) error { return refusal(fmt.Sprintf(format, args...)) }

type refusal string

func (r refusal) Error() string       { return string(r) }
func (r refusal) AuditReason() string { return string(r) }
func (refusal) Unwrap() error         { return errdefs.ErrPermissionDenied }
