// Package archive keeps backup files in a directory or in S3-compatible storage, and encrypts them. It does not know
// their format: whoever saves a backup says how to verify it. The server and the command line share this package.
//
// A location is a path, or a URL such as s3://bucket/prefix?endpoint=https://host:9000&region=eu-west-1.
//
// Invariants:
//   - A file appears under its name only if all of it was written and verified. It is then read back, and removed again
//     if the storage returns other bytes. In a directory, that check comes before the file gets its name.
//   - Prune deletes only files whose names this package has made, and only those of the given cluster.
//   - No error shows a secret key, even if one was given in place of a location or a public key.
//
// Goroutines: Pipe starts one, and its Close waits for it.
package archive
