// Command carillon is Carillon's only binary: a server node, a development cluster in one process, and the client
// commands.
//
// This package assembles the command tree and turns the outcome into an exit code. The work is done under internal:
//
//   - Each package named …cmd has one family of commands, and imports no other family.
//   - conn connects a command to a cluster; cliflag, settings, instant and textfile read its input; render,
//     clusterview and linesort print its result; exit classifies its error.
//   - help and complete serve a person at a terminal, and tune configures the process.
//
// Invariants:
//   - Only the command reads flags and the environment. An error about a flag names the flag, the value and the limit,
//     even if package node found it.
//   - Results go to standard output, everything else to standard error. With -o json a command prints one JSON document;
//     top prints one for each sample, and work and export print one line for each delivery or timer.
//   - Wrong usage is refused with one line, before a connection is tried.
//   - Client commands use only the SDK, so a Go program can do everything that they do.
//
// The tests of this package run whole command lines: the examples in each help, and those in testdata, which use every
// flag at least once. They also generate docs/reference/cli.md and docs/reference/metrics.md.
package main
