package plan

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
)

// Digest returns a hash that is equal for two plans only if they do the same. It covers the values that the text
// of a plan hides, so it is as confidential as the stack's secrets.
func (p *Plan) Digest() (string, error) {
	parts := []any{p}
	for _, n := range p.Networks {
		parts = append(parts, n.ID, n.Request)
	}
	for _, c := range p.Contents {
		parts = append(parts, c.ID, c.Source)
	}
	for _, s := range p.Services {
		if s.Action == Keep {
			continue
		}
		parts = append(parts, s.Spec)
		if s.Old != nil {
			parts = append(parts, s.Old.ID, s.Old.Spec)
		}
	}
	sum := sha256.New()
	err := json.NewEncoder(sum).Encode(parts)
	return hex.EncodeToString(sum.Sum(nil)), err
}
