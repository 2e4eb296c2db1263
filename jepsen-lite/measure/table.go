package measure

import (
	"strconv"
	"strings"
)

// Row is a line of the table, as far as it is about one system.
type Row struct {
	Target string `json:"target"` // T5 and so on
	What   string `json:"what"`
	Aim    string `json:"aim,omitempty"`
	// Values stand beside each other, as p50 and p99.
	Values []float64 `json:"values"`
}

// column is what a system came to.
type column struct {
	Title string   `json:"title"`
	Rows  []Row    `json:"rows"`
	Notes []string `json:"notes,omitempty"`
}

// find returns the row that is about the same; nil if there is none.
func (c *column) find(like Row) *Row {
	for i, r := range c.Rows {
		if r.Target == like.Target && r.What == like.What {
			return &c.Rows[i]
		}
	}
	return nil
}

// add adds rows; values for one that is there stand beside its own.
func (c *column) add(rows ...Row) {
	for _, r := range rows {
		if there := c.find(r); there != nil {
			there.Values = append(there.Values, r.Values...)
		} else {
			c.Rows = append(c.Rows, r)
		}
	}
}

func numbers(values []float64) string {
	var all []string
	for _, v := range values {
		all = append(all, number(v))
	}
	return strings.Join(all, " / ")
}

// number shows three digits or whole numbers with commas.
func number(v float64) string {
	switch {
	case v >= 100:
		text := strconv.FormatFloat(v, 'f', 0, 64)
		for i := len(text) - 3; i > 0; i -= 3 {
			text = text[:i] + "," + text[i:]
		}
		return text
	case v == float64(int(v)):
		return strconv.Itoa(int(v))
	case v >= 10:
		return strconv.FormatFloat(v, 'f', 1, 64)
	}
	return strconv.FormatFloat(v, 'f', 2, 64)
}
