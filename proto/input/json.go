package input

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"
)

// JSONError puts line and column before a syntax error of package json, which has read the text from an offset on. Any other
// error, and nil, is returned as it is.
func JSONError(text []byte, from int, err error) error {
	at := len(bytes.TrimRight(text, " \t\r\n"))
	switch syntax, isSyntax := errors.AsType[*json.SyntaxError](err); {
	case errors.Is(err, io.ErrUnexpectedEOF), isSyntax && from+int(syntax.Offset) >= len(text) && endsEarly(text[from:]):
		err = errors.New("the text ends in the middle of a value")
	case isSyntax:
		at = min(max(from+int(syntax.Offset)-1, 0), len(text))
	default:
		return err
	}
	line := 1 + bytes.Count(text[:at], []byte("\n"))
	column := 1 + utf8.RuneCount(text[bytes.LastIndexByte(text[:at], '\n')+1:at])
	return fmt.Errorf("line %d, column %d: invalid JSON: %w", line, column, err)
}

func endsEarly(text []byte) bool {
	return errors.Is(json.NewDecoder(bytes.NewReader(text)).Decode(new(json.RawMessage)), io.ErrUnexpectedEOF)
}
