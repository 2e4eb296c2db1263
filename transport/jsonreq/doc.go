// Package jsonreq reads the requests of the contract from JSON as people write it.
//
// The HTTP gateway and the outbox relay both read through it, so a body means the same to both. It works from the
// contract's descriptors, so a new field needs no code here.
//
//  1. Put (put.go) rewrites the short body of PUT /v1/timers/ID as the JSON of a ScheduleRequest.
//  2. normalize (normalize.go) rewrites durations, timestamps and enums into the one spelling that protobuf's JSON accepts.
//     It also converts values of the wrong JSON type (loose.go), and takes out a namespace without a field (namespace.go).
//  3. Decode (decode.go) decodes the result. If that fails, it walks the text again to name the field.
//
// It checks spelling only. Whether a request is valid is for package convert to say. It knows nothing of the server, reads
// no clock and starts no goroutines.
package jsonreq
