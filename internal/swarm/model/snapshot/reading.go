package snapshot

const (
	// sampleSize is the size in bytes from which a repository is read in several samples, and maxSamples their limit. So
	// a day's check reads the whole of a small repository, and 1 % of a large one.
	sampleSize = 256 << 20
	maxSamples = 100
)

// DamageRemedy says what to do about damage in the repository.
const DamageRemedy = "Any snapshot may have lost data. Run restic check --read-data, and repair the repository as " +
	"restic 0.17 or later advises there. Then run skep snapshot create and skep snapshot check. " +
	"Or run skep snapshot setup with a new repository."

// Reading says how far the checks have read the data of a repository. The data is divided into samples, which the checks
// read in turn. A sample that fails is read again, until it passes.
//
// restic never uploads data again that the repository has, so new snapshots share the damage of old ones. That is why
// damage ends only when all samples have passed in a row: one good sample says nothing about the others.
type Reading struct {
	// Samples is the number of samples, and Next the index of the next one, from 0.
	Samples, Next int
	// Damage is the error of the last check that has found damage, or empty. Unread is the number of samples that must
	// still pass to end it.
	Damage string `json:",omitempty"`
	Unread int    `json:",omitempty"`
}

// MayDivide reports whether the number of samples can change now, without any data missing its turn.
func (r Reading) MayDivide() bool { return r.Samples == 0 || r.Next == 0 && r.Damage == "" }

// Divided returns a reading that begins anew, for a repository with a size in bytes.
func Divided(size int64) Reading {
	return Reading{Samples: int(min(1+max(size, 0)/sampleSize, maxSamples))}
}

// Passed returns the reading after the next sample has passed.
func (r Reading) Passed() Reading {
	r.Next = (r.Next + 1) % r.Samples
	r.Unread = max(r.Unread-1, 0)
	if r.Unread == 0 {
		r.Damage = ""
	}
	return r
}

// Damaged returns the reading after the next sample has shown damage.
func (r Reading) Damaged(text string) Reading {
	r.Damage = text
	r.Samples = max(r.Samples, 1) // a test may find damage before the first check
	r.Unread = r.Samples
	return r
}
