package jsonreq

import "fmt"

// InvalidError refuses a value. Limit says what was expected, or why the value is wrong.
type InvalidError struct{ Field, Value, Limit string }

func (e *InvalidError) Error() string {
	return fmt.Sprintf("invalid %s %s: %s", e.Field, e.Value, e.Limit)
}

func invalid(field, value, expected string) error {
	return invalidBecause(field, value, "expected "+expected)
}

func invalidBecause(field, value, reason string) error {
	return &InvalidError{Field: field, Value: value, Limit: reason}
}
