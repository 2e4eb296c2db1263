// Package linesort sorts more lines than fit into memory, by a key. Of several lines with one key it keeps the last.
//
// It is an external merge sort. Lines are collected up to a number of bytes, sorted, and written as a compressed run to
// one temporary file. The runs are merged at the end. Lines that fit into memory need no file.
//
// Goroutines: none. Several goroutines may call Add at once.
package linesort
