package exportcmd

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
)

// A table is imported as the JSON objects that its rows stand for, so a column means the same as a field.

// jsonColumns are the columns whose cells are JSON. Any other cell is a text, even if it looks like JSON.
var jsonColumns = []string{"labels", "headers", "retry", "repeat", "json"}

// eachTimer is eachObject for a text that may also be CSV.
func eachTimer(text []byte, visit func(line int, raw []byte) error) error {
	content := bytes.TrimSpace(text)
	if len(content) == 0 || content[0] == '{' || content[0] == '[' {
		return eachObject(text, visit)
	}
	for _, separator := range ",;\t" {
		rows := csv.NewReader(bytes.NewReader(text))
		rows.Comma = separator
		columns, err := rows.Read()
		for i := range columns {
			columns[i] = strings.TrimSpace(columns[i])
		}
		isID := func(name string) bool { return strings.EqualFold(name, "id") }
		if err == nil && slices.ContainsFunc(columns, isID) {
			return eachRow(rows, columns, visit)
		}
	}
	first, _, _ := bytes.Cut(content, []byte("\n"))
	return exit.Usagef(`the file begins with %.60q: expected JSON, such as {"id": "tea", "in": "3m", "queue": "kitchen"}, `+
		"or CSV whose first line names the fields, such as id,at,queue,text", bytes.TrimSpace(first))
}

func eachRow(rows *csv.Reader, columns []string, visit func(line int, raw []byte) error) error {
	for {
		cells, err := rows.Read()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return exit.Usagef("invalid CSV: %w; expected %d cells in each row, with quotes around a cell that has %q or a quote",
				err, len(columns), rows.Comma)
		}
		line, _ := rows.FieldPos(0)
		object := jsonObject{}
		for i, cell := range cells {
			name := columns[i]
			switch {
			case cell == "":
			case object[name] != nil:
				return exit.Usagef("line %d: two columns are named %.60q", line, name)
			case !utf8.ValidString(cell):
				return exit.Usagef("line %d is neither UTF-8 nor UTF-16", line)
			case !slices.Contains(jsonColumns, strings.ToLower(name)):
				object[name] = jsonText(cell)
			case json.Valid([]byte(cell)):
				object[name] = json.RawMessage(cell)
			default:
				return exit.Usagef(`line %d: invalid %s %.60q: expected JSON, such as {"customer": "7"}`, line, name, cell)
			}
		}
		if len(object) == 0 { // spreadsheets end with such rows
			continue
		}
		if err := visit(line, object.asWritten()); err != nil {
			return err
		}
	}
}

// asWritten encodes an object without respelling its values, one of which may be a payload.
func (o jsonObject) asWritten() []byte {
	var fields [][]byte
	for name, value := range o {
		fields = append(fields, slices.Concat(jsonText(name), []byte(":"), value))
	}
	return slices.Concat([]byte("{"), bytes.Join(fields, []byte(",")), []byte("}"))
}
