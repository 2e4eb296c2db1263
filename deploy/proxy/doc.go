// Package proxy has the examples for nginx and HAProxy that docs/operations/proxies.md explains.
//
// Its test runs each file in the real proxy, before three real nodes, and changes only addresses and paths: make proxies.
package proxy
