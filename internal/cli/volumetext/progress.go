package volumetext

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/skep/skep/internal/cli/screen"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/snapshot"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// progressBarWidth lets a line of progress fit into 80 columns.
const progressBarWidth = 30

// Progress prints a line for each phase of a move. While data is copied, it redraws a bar on a
// terminal, and otherwise prints a line for each tenth.
type Progress struct {
	out      io.Writer
	terminal bool

	mu       sync.Mutex // guards the rest; an upload may still be read when its response arrives
	step     string     // identifies the last line
	barShown bool       // the cursor is at the end of a bar
}

// NewProgress returns a Progress that prints to out.
func NewProgress(out io.Writer) *Progress {
	return &Progress{out: out, terminal: screen.IsTerminal(out)}
}

// Show prints the state of a move, if it has changed enough.
func (p *Progress) Show(m *volumestatus.Move) {
	if m.IsCopying() {
		p.showCopy(m.Copied, max(m.Size, m.Copied))
	} else {
		p.printOnce(string(m.Phase), phaseLabel(m.Phase))
	}
}

func (p *Progress) showCopy(copied, size int64) {
	percent := percentCopied(&volumestatus.Move{Copied: copied, Size: size})
	amount := fmt.Sprintf("%3d%%  %s of %s", percent, Size(copied), Size(size))
	if !p.terminal {
		p.printOnce(fmt.Sprint(percent/10), "Copying "+amount)
	}
	p.ShowWait(fmt.Sprintf("Copying [%-*s] %s", progressBarWidth, strings.Repeat("=", percent*progressBarWidth/100), amount))
}

// ShowEvent prints an event of a snapshot. Without a terminal, a transfer gets a line for each tenth, or each GiB if its
// size is unknown.
func (p *Progress) ShowEvent(e snapshot.Event) {
	text := words.Printable(e.Text)
	amount, step := Size(e.Bytes), e.Bytes>>30
	if e.Total > e.Bytes {
		amount, step = amount+" of "+Size(e.Total), 10*e.Bytes/max(e.Total, 1)
	}
	switch {
	case e.Bytes > 0 && p.terminal:
		p.ShowWait(fmt.Sprintf("%.55s: %s", text, amount)) // a line that wraps cannot be replaced
	case e.Bytes > 0:
		p.printOnce(fmt.Sprint(text, step), text+": "+amount)
	case text != "":
		p.printOnce(text, text)
	case e.Done:
		p.ClearBar()
	}
}

// ShowWait shows a line until the next one replaces it, only on a terminal.
func (p *Progress) ShowWait(line string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.terminal {
		fmt.Fprintf(p.out, "\r%s\x1b[K", line)
		p.step, p.barShown = "", true
	}
}

// Reader returns a reader that shows how much of r was read. size is an estimate, or zero.
func (p *Progress) Reader(r io.Reader, size int64) io.Reader {
	return io.TeeReader(r, &meter{Progress: p, size: size, shown: time.Now()})
}

type meter struct {
	*Progress
	copied, size int64
	shown        time.Time
}

func (m *meter) Write(data []byte) (int, error) {
	const interval = 500 * time.Millisecond
	if m.copied += int64(len(data)); time.Since(m.shown) < interval {
		return len(data), nil
	}
	if m.shown = time.Now(); m.copied <= m.size {
		m.showCopy(m.copied, m.size)
	} else {
		m.ShowWait("Copying " + Size(m.copied))
	}
	return len(data), nil
}

// Printf prints a line in place of the bar.
func (p *Progress) Printf(format string, args ...any) {
	p.printOnce(format, words.Printable(fmt.Sprintf(format, args...)))
}

// ShowOutage prints the first of consecutive errors.
func (p *Progress) ShowOutage(err error) {
	p.printOnce("outage", "Waiting for the managers: "+err.Error())
}

func (p *Progress) printOnce(step, line string) {
	p.ClearBar()
	p.mu.Lock()
	defer p.mu.Unlock()
	if step != p.step {
		fmt.Fprintln(p.out, line)
		p.step = step
	}
}

// ClearBar removes the bar, if one is shown.
func (p *Progress) ClearBar() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.barShown {
		fmt.Fprint(p.out, "\r\x1b[K")
		p.barShown = false
	}
}

func phaseLabel(phase localvolume.MovePhase) string {
	switch phase {
	case localvolume.Checking:
		return "Checking both nodes"
	case localvolume.Stopping:
		return "Stopping the tasks"
	case localvolume.Installing:
		return "Installing the copy"
	}
	return string(phase)
}

// percentCopied returns the progress of a move, from 0 to 100.
func percentCopied(m *volumestatus.Move) int {
	if m.Size <= 0 || m.Copied <= 0 {
		return 0
	}
	return int(100 * min(1, float64(m.Copied)/float64(m.Size)))
}
