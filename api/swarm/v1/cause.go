package swarmv1

import "google.golang.org/protobuf/encoding/protojson"

// MainKind returns the refusal of most nodes if the cause has refusals, and otherwise its kind. c may be nil.
func (c *Cause) MainKind() Cause_Kind {
	if refusals := c.GetRefusals(); len(refusals) > 0 {
		return refusals[0].GetKind()
	}
	return c.GetKind()
}

// MarshalJSON returns the cause as the Docker API shows it.
func (c *Cause) MarshalJSON() ([]byte, error) { return protojson.Marshal(c) }

// UnmarshalJSON skips the fields and kinds of newer releases.
func (c *Cause) UnmarshalJSON(data []byte) error {
	return protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(data, c)
}
