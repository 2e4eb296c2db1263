// Package diagnostics collects from the nodes what carillon doctor judges, and what it puts into a support bundle.
//
// An operator needs both most when the cluster is broken. So nothing here needs a leader or a majority: the asked node
// calls the other members directly, and names those that do not answer.
//
// Invariants:
//   - No file has a secret or a payload. Profiles hold stack traces and counts, never the contents of memory.
//   - A setting whose value is text is hidden unless it is listed as harmless, so a new option is safe by default.
//   - A file that cannot be made is reported by name, and the others are sent all the same.
//
// Goroutines: none of its own.
package diagnostics
