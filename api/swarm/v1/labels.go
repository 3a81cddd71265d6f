package swarmv1

// Labels with a meaning to skep.
const (
	LabelIngress      = "skep.ingress"
	LabelRun          = "skep.run"
	LabelSchedule     = "skep.schedule"
	LabelAfter        = "skep.after"
	LabelRebalance    = "skep.rebalance"
	LabelAutoscale    = "skep.autoscale"
	LabelFormerOf     = "skep.former-of"
	LabelEngineLeaves = "skep.engine-leaves"
	LabelTakeover     = "skep.takeover"
)
