// Package redact knows where timers and settings hold credentials, and removes them from what others may read.
//
// A timer can hold one in a header, in a parameter of its webhook's URL, and anywhere behind the host of the URL to
// which its notices go. Headers and parameters are judged by their names. Payloads and labels are not looked at.
//
// The package has no state, does no I/O and starts no goroutines. It does not decide who may see a credential.
package redact
