package pathprobe

import "time"

// burst is a series of probes on one path. It has no side effects.
//
// Only the probes between the first and the last answered one count. Earlier ones may have met a tunnel that was
// just being set up, and the answers to later ones may wait on a busy machine.
type burst struct {
	target   Target
	thorough bool
	ticks    int
	waited   int // ticks since the last probe of a complete burst
	probes   []outcome
	heard    bool
	ended    time.Time // zero while it runs
	verdict  State     // at its end
}

// outcome says which probes with a sequence number were answered.
type outcome struct{ small, large bool }

const (
	// fullCount probes miss a loss of 30 % once in 5,000 bursts.
	fullCount  = 50
	quickCount = 5
	// slowdown is the factor by which probes become rarer once fullCount of them got no answer.
	slowdown = 10
)

// hasLarge reports whether a large probe precedes the small one with this sequence number.
func hasLarge(seq int) bool { return seq%quickCount == 2 }

type step int

const (
	send step = iota
	wait
	stop
)

// next is called at each interval. It returns what to do, and the sequence number of a probe to send.
func (b *burst) next() (seq int, _ step) {
	b.ticks++
	first, end := b.window()
	p := b.count(first, end)
	flawless := p.Answered == p.Sent && p.LargeAnswered == p.LargeSent
	switch {
	case flawless && (p.Sent >= fullCount || p.Sent >= quickCount && !b.thorough):
		return 0, stop
	case p.Sent >= fullCount:
		if b.waited++; b.waited > int(reorderGrace/interval) {
			return 0, stop
		}
		return 0, wait
	case len(b.probes)-end >= fullCount && b.ticks%slowdown != 0:
		return 0, wait
	}
	b.probes = append(b.probes, outcome{})
	return len(b.probes) - 1, send
}

func (b *burst) record(seq int, large bool) {
	switch {
	case seq >= len(b.probes):
	case large:
		b.probes[seq].large = true
	default:
		b.probes[seq].small = true
	}
}

// window returns the range from the first to the last answered probe.
func (b *burst) window() (first, end int) {
	for seq, o := range b.probes {
		if !o.small {
			continue
		}
		if end == 0 {
			first = seq
		}
		end = seq + 1
	}
	return first, end
}

// result returns the path. If too few answers have arrived in time, all probes count.
func (b *burst) result() Path {
	p := b.count(b.window())
	if p.Sent < quickCount || p.Sent < fullCount && len(b.probes)-p.Sent >= fullCount {
		return b.count(0, len(b.probes))
	}
	return p
}

func (b *burst) count(first, end int) Path {
	t := b.target
	p := Path{
		Kind: t.Kind, PeerID: t.ID, Peer: t.Name, Address: t.Address.String(), Port: t.Port, MTU: t.MTU,
		Sent: end - first, Heard: b.heard,
	}
	for seq := first; seq < end; seq++ {
		if b.probes[seq].small {
			p.Answered++
		}
		if hasLarge(seq) {
			p.LargeSent++
			if b.probes[seq].large {
				p.LargeAnswered++
			}
		}
	}
	return p
}
