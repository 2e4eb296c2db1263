package metrics

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
)

// Description describes one metric.
type Description struct {
	Name, Help string
	Labels     []string
	Histogram  bool
}

// Describe lists the metrics of a node, except those of the Go runtime and of the process.
func Describe() []Description {
	var all []Description
	for _, m := range slices.Concat(
		nodeTable(&Snapshot{Skips: &raftfsm.Skips{}, Notices: &raftfsm.NoticeCounts{}}),
		replicaTable(&Replica{}),
		openShardTable(&shard.Status{}, time.Time{}),
		queueTable(&queueStats{}),
	) {
		description := Description{Name: m.name, Help: m.help, Labels: m.labels}
		switch m.value.(type) {
		case promHistogram, histograms:
			description.Histogram = true
		}
		all = append(all, description)
	}
	return all
}

// NewRegistry returns a registry that calls read at each scrape. Each node has its own, so that two nodes in one process
// do not mix their series.
func NewRegistry(read func() *Snapshot) *prometheus.Registry {
	c := &collector{read: read, descs: map[string]*prometheus.Desc{}}
	for _, d := range Describe() {
		c.descs[d.Name] = prometheus.NewDesc(d.Name, d.Help, d.Labels, nil)
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(c, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return registry
}

// collector implements prometheus.Collector.
type collector struct {
	read   func() *Snapshot            // set before sharing
	descs  map[string]*prometheus.Desc // by name; set before sharing
	queues largestQueues
}

func (c *collector) Describe(out chan<- *prometheus.Desc) {
	for _, desc := range c.descs {
		out <- desc
	}
}

func (c *collector) Collect(out chan<- prometheus.Metric) {
	export := func(metrics table, labelValues ...string) {
		for _, m := range metrics {
			c.export(out, m.name, m.value, labelValues)
		}
	}
	snapshot := c.read()
	export(nodeTable(snapshot))
	for queue, stats := range c.queues.update(snapshot.QueueCounts, snapshot.QueueDepths, snapshot.Now) {
		export(queueTable(&stats), queue.Namespace, queue.Name)
	}
	for _, r := range snapshot.Replicas {
		id := strconv.Itoa(r.Shard)
		export(replicaTable(&r), id)
		if r.Open {
			export(openShardTable(&r.Status, snapshot.Now), id)
		}
	}
}

// export sends the series of one metric.
func (c *collector) export(out chan<- prometheus.Metric, name string, value any, labelValues []string) {
	switch value := value.(type) {
	case labeled:
		for label, inner := range value {
			c.export(out, name, inner, append(slices.Clip(labelValues), label))
		}
	case histograms:
		for label, inner := range value {
			c.export(out, name, inner, append(slices.Clip(labelValues), label))
		}
	case promHistogram:
		out <- prometheus.MustNewConstHistogram(c.descs[name], value.count, value.seconds, value.buckets, labelValues...)
	default:
		kind := prometheus.GaugeValue
		if strings.HasSuffix(name, "_total") {
			kind = prometheus.CounterValue
		}
		out <- prometheus.MustNewConstMetric(c.descs[name], kind, number(value), labelValues...)
	}
}
