package outboxcmd

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/carillon-timers/carillon/cmd/carillon/outbox"
)

// Metric describes a metric of the relay.
type Metric struct {
	Name, Help string
	// Labels is empty for a gauge. The one counter has one label.
	Labels []string
	// values returns the series by the value of their label. Without a label that is "".
	values func(outbox.Status) map[string]float64
}

// Metrics are the metrics of the relay.
var Metrics = []Metric{
	{
		Name:   "carillon_outbox_active",
		Help:   "1 if this relay is the active one.",
		values: flag(func(s outbox.Status) bool { return s.Active }),
	},
	{
		Name:   "carillon_outbox_database_up",
		Help:   "1 if this relay can read the outbox. At 0 the three metrics of its rows are absent.",
		values: flag(func(s outbox.Status) bool { return s.DatabaseUp }),
	},
	{
		Name:   "carillon_outbox_cluster_up",
		Help:   "1 if this relay reaches the cluster, its token suits, and at least one shard has a leader.",
		values: flag(func(s outbox.Status) bool { return s.ClusterUp }),
	},
	{
		Name:   "carillon_outbox_cluster_changed",
		Help:   "1 if this relay has found another cluster ID, and sends nothing until carillon outbox resume is run.",
		values: flag(outbox.Status.ClusterChanged),
	},
	{
		Name:   "carillon_outbox_oldest_row_age_seconds",
		Help:   "Age of the oldest row that has not reached the cluster; 0 if there is none.",
		values: ofBacklog(func(b outbox.Backlog) float64 { return b.OldestAge.Seconds() }),
	},
	{
		Name:   "carillon_outbox_rows",
		Help:   "Rows that have not reached the cluster.",
		values: ofBacklog(func(b outbox.Backlog) float64 { return float64(b.Rows) }),
	},
	{
		Name:   "carillon_outbox_waiting_rows",
		Help:   "Rows that wait for another attempt, as at a quota.",
		values: ofBacklog(func(b outbox.Backlog) float64 { return float64(b.Waiting) }),
	},
	{
		Name:   "carillon_outbox_sends_total",
		Help:   "Sends of a row by this relay, by result: applied, refused or deferred.",
		Labels: []string{"result"},
		values: func(s outbox.Status) map[string]float64 {
			return map[string]float64{
				"applied":  float64(s.Applied),
				"refused":  float64(s.Refused),
				"deferred": float64(s.Deferred),
			}
		},
	},
}

func flag(isSet func(outbox.Status) bool) func(outbox.Status) map[string]float64 {
	return func(s outbox.Status) map[string]float64 {
		if isSet(s) {
			return map[string]float64{"": 1}
		}
		return map[string]float64{"": 0}
	}
}

// ofBacklog leaves a series out while the backlog is not known. An old value would say that all is well.
func ofBacklog(value func(outbox.Backlog) float64) func(outbox.Status) map[string]float64 {
	return func(s outbox.Status) map[string]float64 {
		if !s.DatabaseUp {
			return nil
		}
		return map[string]float64{"": value(s.Backlog)}
	}
}

func (m Metric) desc() *prometheus.Desc { return prometheus.NewDesc(m.Name, m.Help, m.Labels, nil) }

// collector exposes the status of a relay.
type collector func() outbox.Status

func (c collector) Describe(descs chan<- *prometheus.Desc) {
	for _, m := range Metrics {
		descs <- m.desc()
	}
}

func (c collector) Collect(metrics chan<- prometheus.Metric) {
	status := c()
	for _, m := range Metrics {
		for label, value := range m.values(status) {
			if len(m.Labels) == 0 {
				metrics <- prometheus.MustNewConstMetric(m.desc(), prometheus.GaugeValue, value)
			} else {
				metrics <- prometheus.MustNewConstMetric(m.desc(), prometheus.CounterValue, value, label)
			}
		}
	}
}
