package volumetext

import (
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"

	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// progressBarWidth lets a line of progress fit into 80 columns.
const progressBarWidth = 30

// Progress prints a line for each phase of a move. While data is copied, it redraws a bar on a
// terminal, and otherwise prints a line for each tenth.
type Progress struct {
	out      io.Writer
	terminal bool
	step     string // identifies the last line
	barShown bool   // the cursor is at the end of a bar
}

// NewProgress returns a Progress that prints to out.
func NewProgress(out io.Writer) *Progress {
	file, isFile := out.(*os.File)
	return &Progress{out: out, terminal: isFile && term.IsTerminal(int(file.Fd()))}
}

// Show prints the state of a move, if it has changed enough.
func (p *Progress) Show(m *volumestatus.Move) {
	if m.Phase != localvolume.Copying {
		p.printOnce(string(m.Phase), phaseLabel(m.Phase))
		return
	}
	percent := percentCopied(m)
	amount := fmt.Sprintf("%3d%%  %s of %s", percent, sizeLabel(&m.Copied), sizeLabel(new(max(m.Size, m.Copied))))
	if !p.terminal {
		p.printOnce(fmt.Sprint(m.Phase, percent/10), "Copying "+amount)
		return
	}
	bar := strings.Repeat("=", percent*progressBarWidth/100)
	fmt.Fprintf(p.out, "\rCopying [%-*s] %s\x1b[K", progressBarWidth, bar, amount)
	p.step, p.barShown = string(m.Phase), true
}

// ShowOutage prints the first of consecutive errors.
func (p *Progress) ShowOutage(err error) {
	p.printOnce("outage", "Waiting for the managers: "+err.Error())
}

func (p *Progress) printOnce(step, line string) {
	if step != p.step {
		p.ClearBar()
		fmt.Fprintln(p.out, line)
		p.step = step
	}
}

// ClearBar removes the bar, if one is shown.
func (p *Progress) ClearBar() {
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
