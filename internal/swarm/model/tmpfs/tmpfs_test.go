package tmpfs_test

import (
	"testing"

	"github.com/skep/skep/internal/swarm/model/tmpfs"
)

func TestCheck_allowsOnlyHarmlessFlagsAndNumericOwners(t *testing.T) {
	for _, option := range []tmpfs.Option{{"exec"}, {"nodev"}, {"uid", "0"}, {"gid", "2147483647"}} {
		if err := option.Check(); err != nil {
			t.Error(err)
		}
	}
	for _, option := range []tmpfs.Option{
		{}, {"dev"}, {"suid"}, {"bind"}, {"exec,dev"}, {"exec", "dev"}, {"uid=5"},
		{"uid"}, {"uid", ""}, {"uid", "app"}, {"uid", "-1"}, {"uid", "0100"}, {"uid", "2147483648"},
		{"uid", "0,dev"}, {"gid", "0", "dev"},
	} {
		if option.Check() == nil {
			t.Errorf("%#v is allowed", option)
		}
	}
}
