package doctor

import "context"

// ExamineQuickly makes one examination as Watch does.
func (d *Doctor) ExamineQuickly(ctx context.Context) Report {
	return d.examine(ctx, true)
}

// ReportInterval is the pause between two of them.
const ReportInterval = reportInterval
