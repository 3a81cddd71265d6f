package lease

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"google.golang.org/protobuf/proto"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/lib/durable"
	"github.com/skep/skep/internal/swarm/model/finding"
)

// save writes the leases of the latest answer to Config.File. If that fails, as on a full disk, it empties the file: the next process
// then renews nothing and vouches for nothing until a manager has answered. It returns an error only if an older answer stays.
func (k *Keeper) save() error {
	leases := &skepv1.LeasesResponse{Held: k.answer.Load().GetHeld(), Witnessed: k.answer.Load().GetWitnessed()}
	const subject = "file of leases"
	if proto.Equal(leases, k.saved) {
		k.cfg.Findings.Replace(subject)
		return nil
	}
	data, _ := proto.Marshal(leases) // it has just been decoded
	writeErr := durable.WriteFile(k.cfg.File, data, 0o600)
	if writeErr == nil {
		k.saved = leases
		k.cfg.Findings.Replace(subject)
		return nil
	}
	k.cfg.Findings.Replace(subject, finding.Finding{
		Check: finding.Volume, Subject: subject,
		Cause:  fmt.Sprintf("The node cannot write %s, so its leases need a manager after a restart of skep.", k.cfg.File),
		Remedy: "Check that the file system is writable, and has room.",
	})
	if err := os.Truncate(k.cfg.File, 0); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return errors.Join(writeErr, err)
	}
	k.saved = new(skepv1.LeasesResponse)
	return nil
}
