package doctor

import (
	"context"

	"github.com/skep/skep/internal/swarm/model/doctorreport"
)

// ExamineQuickly makes one examination as Watch does.
func (d *Doctor) ExamineQuickly(ctx context.Context) doctorreport.Report {
	return d.examine(ctx, true)
}

// ReportInterval is the pause between two of them.
const ReportInterval = reportInterval
