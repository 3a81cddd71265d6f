package pages

import (
	"github.com/docker/go-units"

	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/internal/ui/model"
	"github.com/skep/skep/internal/ui/ondemand"
)

// sizes is the last measurement of the volumes.
type sizes struct {
	ondemand.Answer[[]volumestatus.Volume]
	byName map[string]int64 // in bytes
}

// addSizes sets the sizes on the page of volumes.
func (h *handler) addSizes(p *page) {
	if h.options.Sizes == nil || !p.View.TracksVolumes {
		return
	}
	p.measured = h.options.Sizes.Changed()
	answer := h.options.Sizes.Get()
	if answer.IsUnsupported {
		return
	}
	p.Sizes = &sizes{Answer: answer, byName: map[string]int64{}}
	for _, v := range answer.Value {
		if size, isKnown := sizeOf(v); isKnown {
			p.Sizes.byName[v.Name] = size
		}
	}
}

// sizeOf returns the size of the current copy of a volume. For an untracked one, it returns the sum over its nodes.
func sizeOf(v volumestatus.Volume) (size int64, isKnown bool) {
	copies := v.Unrecorded
	if v.State != volumestatus.Untracked {
		copies = []*volumestatus.Copy{v.Current}
	}
	for _, c := range copies {
		if c == nil || c.Size == nil {
			return 0, false
		}
		size += *c.Size
	}
	return size, len(copies) > 0
}

// Of returns the size of a volume for people, or "" if it is not known.
func (s *sizes) Of(v *model.Volume) string {
	size, isKnown := s.byName[v.Name]
	if !isKnown {
		return ""
	}
	return units.BytesSize(float64(size))
}
