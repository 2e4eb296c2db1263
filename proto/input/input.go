// Package input reads what people write: durations, instants, base64 and text files. The command line, the HTTP gateway and the
// rules of repeats all read through it, so that one spelling means the same everywhere. It has no state and reads no clock.
//
// Each error says what is needed, with an example; the caller adds which field or flag it was, and the value.
package input

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// run is how many bytes of the text fit from its beginning on.
func run(text string, fits func(rune) bool) int {
	if n := strings.IndexFunc(text, func(r rune) bool { return !fits(r) }); n >= 0 {
		return n
	}
	return len(text)
}

// ErrText is the error of Text.
var ErrText = errors.New("expected text in UTF-8, or complete UTF-16")

var mark = []byte("\ufeff")

// Text gives a text as UTF-8 without a byte-order mark, however an editor has saved it: UTF-16 is known by its mark, or by a first
// character of which half is zero. The error is ErrText.
func Text(b []byte) ([]byte, error) {
	if rest, ok := bytes.CutPrefix(b, mark); ok {
		return rest, nil
	}
	var order binary.ByteOrder
	switch {
	case len(b) < 2:
		return b, nil
	case b[0] == 0xff && b[1] == 0xfe, b[0] != 0 && b[1] == 0:
		order = binary.LittleEndian
	case b[0] == 0xfe && b[1] == 0xff, b[0] == 0 && b[1] != 0:
		order = binary.BigEndian
	default:
		return b, nil
	}
	if len(b)%2 != 0 {
		return nil, ErrText
	}
	units := make([]uint16, len(b)/2)
	for i := range units {
		units[i] = order.Uint16(b[2*i:])
	}
	text := string(utf16.Decode(units))
	if strings.ContainsRune(text, utf8.RuneError) && !slices.Contains(units, utf8.RuneError) { // half of a pair
		return nil, ErrText
	}
	return []byte(strings.TrimPrefix(text, string(mark))), nil
}

// The errors of Bytes.
var (
	ErrBase64 = errors.New("expected base64 such as aGVsbG8=")
	// ErrWord is about valid base64 that looks like a text.
	ErrWord = errors.New("valid base64 that looks like a text")
)

// word is what people write and encoders hardly ever. Capitals alone are none: small numbers are encoded so, as in AQID.
var word = regexp.MustCompile(`^(` + strings.Join([]string{
	`([A-Za-z]?[a-z]+|[0-9]+)([-_][a-z0-9]+)*[0-9]*`,                   // order-42
	`[0-9a-f-]{8,}|[0-9A-F]{8}(-[0-9A-F]{4,}){4}`,                      // a hash, a UUID
	`[A-Z]?` + spoken + `([-_]?[A-Z]` + spoken + `|I[Dd])+[-_]?[0-9]*`, // userName
	`[A-Z]{3,}([-_][0-9]{2,})+|` + shouted + `([-_]` + shouted + `)+`,  // ORDER-42, SEND_REMINDER
}, "|") + `)$`)

const (
	// spoken and shouted are three letters or more that have vowels, as words do.
	spoken  = `([b-pr-y]{1,2}[aeiouy][a-z]|[aeiouy][a-z]{2})([b-pr-y]{0,2}[aeiouy])*[b-pr-y]{0,2}`
	shouted = `([B-Z]{1,2}[AEIOUY][B-Z]|[AEIOUY][B-Z]{2})([B-Z]{0,2}[EIOUY]|[B-Z]{1,2}A)*[B-Z]{0,2}`

	longestWord = 128
)

// minWrappedLine is the length from which encoders break the lines of base64.
const minWrappedLine = 60

// unwrap joins base64 in lines, as the base64 command and MIME encoders write it: only the last of several lines may be
// short. It leaves any other text as it is.
func unwrap(text string) string {
	if !strings.Contains(text, "\n") {
		return text
	}
	var joined strings.Builder
	wasShort := false
	for line := range strings.Lines(text) {
		if content, ended := strings.CutSuffix(line, "\n"); ended {
			line = strings.TrimSuffix(content, "\r")
		}
		isShort := len(line) < minWrappedLine
		if wasShort || line == "" || isShort && joined.Len() == 0 {
			return text
		}
		wasShort = isShort
		joined.WriteString(line)
	}
	return joined.String()
}

// Bytes reads base64: with either alphabet, padded or not, in lines or not, but nothing that no encoder writes. A word that
// decodes to bytes which are no text is returned with ErrWord. That is a suspicion, worth a warning and never a refusal:
// random bytes look like a word now and then.
func Bytes(text string) ([]byte, error) {
	text = unwrap(text)
	encoding := base64.StdEncoding
	if strings.ContainsAny(text, "-_") {
		encoding = base64.URLEncoding
	}
	standard := len(text)%4 == 0
	if !standard {
		encoding = encoding.WithPadding(base64.NoPadding)
	}
	b, err := encoding.Strict().DecodeString(text)
	if err != nil || strings.ContainsAny(text, "\r\n") {
		return nil, ErrBase64
	}
	if len(text) <= longestWord && word.MatchString(text) && !(standard && readable(b)) {
		return b, ErrWord
	}
	return b, nil
}

// readable tells whether bytes are a text.
func readable(b []byte) bool {
	return utf8.Valid(b) && !strings.ContainsFunc(string(b), func(r rune) bool { return unicode.IsControl(r) && !unicode.IsSpace(r) })
}

var (
	amounts     = regexp.MustCompile(`(?i)^(\d+|\d{1,3}(?:[,_]\d{3})+)(\.\d{1,2})? ?(?:([kmgt])(i?))?(?:b|/s)?$`)
	errNoAmount = errors.New("expected a whole number such as 5000, 5,000, 5k, 1.5M, 10MB or 2GiB")
)

// Amount reads a count, a size or a rate. k, M, G and T are powers of 1,000, with an i of 1,024.
func Amount(text string) (int64, error) {
	m := amounts.FindStringSubmatch(strings.TrimSpace(text))
	if m == nil || m[2] != "" && m[3] == "" {
		return 0, errNoAmount
	}
	n, err := strconv.ParseFloat(strings.NewReplacer(",", "", "_", "").Replace(m[1])+m[2], 64)
	if m[3] != "" {
		n *= math.Pow(float64(1000+24*len(m[4])), float64(1+strings.Index("kmgt", strings.ToLower(m[3]))))
	}
	if err != nil || n > 1<<53 {
		return 0, errNoAmount
	}
	return int64(math.Round(n)), nil
}

var errRate = errors.New("expected a rate such as 5/s, 100/m or 1/10m")

// Rate reads a count for a time, or for a second, and returns the time for each; 0 for a count of 0.
func Rate(text string) (gap time.Duration, err error) {
	count, per, _ := strings.Cut(text, "/")
	if per = cmp.Or(strings.TrimSpace(per), "s"); run(per, unicode.IsLetter) > 0 {
		per = "1" + per
	}
	n, err := strconv.ParseFloat(strings.TrimSpace(count), 64)
	period, wrong := unitDuration(strings.TrimSpace(per)) // a rate is stored as it was written, and older nodes must read it too
	switch {
	case err != nil || wrong != nil || period <= 0 || !(n >= 0):
		return 0, errRate
	case n == 0:
		return 0, nil
	}
	return time.Duration(min(max(1, float64(period)/n), 1<<62)), nil
}

var comments = regexp.MustCompile(`(?m)(^|\s)#.*`)

// Secret is the one word of a file, as os.ReadFile returns it, beside comments that begin with #. No error names the
// file: somebody may have given the secret in its place.
func Secret(file []byte, err error) (string, error) {
	if unread, ok := errors.AsType[*fs.PathError](err); ok {
		err = unread.Err
	}
	if err == nil {
		file, err = Text(file)
	}
	if err != nil {
		return "", err
	}
	words := strings.Fields(comments.ReplaceAllString(string(file), ""))
	if all := strings.Fields(string(file)); len(all) == 1 { // a secret may begin with #
		words = all
	}
	if len(words) != 1 {
		return "", fmt.Errorf("it has %d words, not one", len(words))
	}
	return words[0], nil
}
