package metrics

import "github.com/prometheus/client_golang/prometheus"

// Disk is a snapshot of the disk of a node's engine.
type Disk struct {
	Measured      bool
	UsedRatio     float64
	ImagesRemoved int
}

// WatchDisk adds metrics of the disk. now is called for each scrape and must not block.
func (m *Metrics) WatchDisk(now func() Disk) { m.registry.MustRegister(disk(now)) }

// disk collects metrics at each scrape.
type disk func() Disk

// Describe implements [prometheus.Collector]. It sends nothing, because not every disk can be measured.
func (disk) Describe(chan<- *prometheus.Desc) {}

// Collect implements [prometheus.Collector].
func (now disk) Collect(out chan<- prometheus.Metric) {
	d := now()
	if d.Measured {
		newGauges(out, "skep_disk_used_ratio", "Used share of the engine's disk.").send(d.UsedRatio)
	}
	removed := prometheus.NewDesc("skep_images_removed_total", "Images removed to free disk space.", nil, nil)
	out <- prometheus.MustNewConstMetric(removed, prometheus.CounterValue, float64(d.ImagesRemoved))
}
