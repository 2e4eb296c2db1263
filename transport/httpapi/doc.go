// Package httpapi serves the unary calls of the contract as JSON over HTTP, and describes them as OpenAPI.
//
// A request takes this path:
//
//  1. Gateway.serve (gateway.go) finds its route, and has the server check the caller.
//  2. readBody (body.go) reads and decompresses the body.
//  3. Server.CallJSON admits it like a gRPC request, and calls back to decode it.
//  4. A short route such as PUT /v1/timers/tea is rewritten as the JSON of its method (routes.go).
//  5. Package jsonreq decodes that JSON, with durations, timestamps and enums as people write them.
//
// From there on it is the same call as over gRPC, with the same checks, counters, limits and errors. A new method
// therefore needs no code here.
//
// # Invariants
//
//   - No body is read before token and role are checked.
//   - A slow client takes no place among the running calls. Slow bodies share a byte budget, and the oldest is aborted.
//   - A POST from a browser must be application/json, which no page of another site can send without permission.
//
// The package starts no goroutines.
package httpapi
