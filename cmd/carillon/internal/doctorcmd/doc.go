// Package doctorcmd has the doctor command, which checks a running cluster against the production checklist and can
// write a support bundle.
//
// The command first collects all facts, and then judges them with checks that are pure functions. A fact that cannot be
// had makes its checks unknown, never ok.
package doctorcmd
