// Package validate checks requests on their own. Checks that depend on other objects are in package
// control, in the transaction that stores the change.
//
// Errors are gRPC statuses. Tools parse their messages, so where docker has a message, it is used
// unchanged.
package validate

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func invalid(format string, args ...any) error {
	return status.Errorf(codes.InvalidArgument, format, args...)
}
