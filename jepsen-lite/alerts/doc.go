// Package alerts tests the alert rules of deploy/monitoring against the truth. It breaks real clusters in each way that
// the runbook knows, under two real Prometheus servers, and looks at what fires.
//
//	make alerts                                                # all scenarios, with shortened waiting times
//	make alerts ALERTFLAGS='-real-time -run Scenarios/outage'  # the outages, with the rules as they are shipped
//
// A scenario passes if its cluster has no alert while it is healthy, if the fault raises the expected alerts on both
// servers and no others, and if these end once the fault is mended.
//
// Each scenario has a cluster and a job of its own, so that they can run side by side. The scenarios that need a file
// system of their own run only as root, and those of the outbox need PostgreSQL. Without -binary, as in
// "make test", the package only checks that every alert has a scenario.
package alerts
