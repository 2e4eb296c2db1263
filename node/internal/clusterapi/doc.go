// Package clusterapi serves the gRPC service carillon.v1.Cluster.
//
// The service is one for its clients, but its methods belong to five components: the views of the cluster, diagnostics,
// the router, the rebalancer and backups. This package passes each call to its component, and hides gRPC streams from
// them. The gRPC server has already authorized the call and checked its common fields.
//
// Goroutines: none of its own.
package clusterapi
