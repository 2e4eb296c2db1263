package convert

import (
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// A cursor that is used with another query would silently skip timers. So a cursor is the position up to which a list
// was read, followed by a checksum of its query. Nodes of an earlier version take the whole cursor for the position.
// They continue at the same timer, because the separator sorts before any character that an ID may continue with.

const (
	checksumSeparator = "\x01"
	// checksumBytes is the size of the separator and the checksum. A position that leaves no room for them goes without.
	checksumBytes = 9

	expectedCursor = "next_cursor of the page before, for the same namespace, prefix, filter, sort and export; " +
		"without it the list starts again"
)

// QueryChecksum returns the checksum of the parts of a query, with its separator.
func QueryChecksum(parts ...string) string {
	return fmt.Sprintf("%s%08x", checksumSeparator, crc32.ChecksumIEEE([]byte(strings.Join(parts, "\x00"))))
}

// ListChecksum is QueryChecksum for List. It leaves out the bounds on due times, because they may be relative to now.
func ListChecksum(r *carillonv1.ListRequest) string {
	parts := []string{Namespace(r.Namespace), r.Prefix, r.Filter.GetQueue()}
	for _, label := range sortedPairs(r.Filter.GetLabels()) {
		parts = append(parts, label.Key, label.Value)
	}
	for _, state := range slices.Sorted(slices.Values(r.Filter.GetStates())) {
		parts = append(parts, state.String())
	}
	// Fields that earlier versions lack are added only if they are set, so that their cursors stay valid.
	if search := r.Filter.GetSearch(); search != "" {
		parts = append(parts, "search", search)
	}
	if f := r.Filter; f.GetFailing() || f.GetMissed() || f.GetRecurring() {
		parts = append(parts, fmt.Sprint(f.Failing, f.Missed, f.Recurring))
	}
	if r.Sort == carillonv1.Sort_SORT_DUE {
		parts = append(parts, r.Sort.String())
	}
	return QueryChecksum(parts...)
}

// Cursor returns the cursor for a position. An empty position gives an empty cursor.
func Cursor(position, checksum string) string {
	if position == "" || len(position)+len(checksum) > raftfsm.MaxIDBytes {
		return position
	}
	return position + checksum
}

// ParseCursor returns the position of a cursor. It refuses a cursor that has another checksum than the given one.
func ParseCursor(cursor, checksum string) (position string, hasChecksum bool, err error) {
	at := len(cursor) - checksumBytes
	if at < 0 || !strings.HasPrefix(cursor[at:], checksumSeparator) {
		return cursor, false, nil
	}
	if cursor[at:] != checksum {
		return "", true, apierr.Invalid("cursor", apierr.Quote(cursor), expectedCursor)
	}
	return cursor[:at], true, nil
}

// CheckList checks the fields of a ListRequest that neither CheckFields nor Filter checks.
func CheckList(r *carillonv1.ListRequest) error {
	if r.Sort == carillonv1.Sort_SORT_DUE {
		return nil // ParseTimeCursor checks the cursor
	}
	if err := CheckUpTo("sort", r.Sort, carillonv1.Sort_SORT_DUE); err != nil {
		return err
	}
	return CheckText("cursor", r.Cursor, raftfsm.MaxIDBytes)
}

// ListPosition returns the ID after which a list continues.
//
// A cursor without a checksum comes from an earlier version and must be the ID of a timer. lookUp checks that: it
// returns shard.ErrNotFound for an ID that no timer has.
func ListPosition(r *carillonv1.ListRequest, lookUp func(id string) error) (string, error) {
	position, hasChecksum, err := ParseCursor(r.Cursor, ListChecksum(r))
	noRoomForChecksum := len(position) > raftfsm.MaxIDBytes-checksumBytes
	if err != nil || hasChecksum || position == "" || noRoomForChecksum {
		return position, err
	}
	err = shard.ErrNotFound
	if strings.HasPrefix(position, r.Prefix) {
		err = lookUp(position)
	}
	if errors.Is(err, shard.ErrNotFound) {
		err = apierr.Invalid("cursor", apierr.Quote(position), expectedCursor)
	}
	return position, err
}

// maxLongCursorBytes is above the longest cursor of a list by time, and of an export.
const maxLongCursorBytes = 512

// TimeCursor returns the cursor for a position in a list by time; empty for nil.
func TimeCursor(position *logv1.ListPosition, checksum string) string {
	if position == nil {
		return ""
	}
	return fmt.Sprintf("%d:%s%s", position.Ms, position.Name, checksum)
}

// ParseTimeCursor undoes TimeCursor.
func ParseTimeCursor(cursor, checksum string) (*logv1.ListPosition, error) {
	if cursor == "" {
		return nil, nil
	}
	if err := CheckText("cursor", cursor, maxLongCursorBytes); err != nil {
		return nil, err
	}
	position, hasChecksum := strings.CutSuffix(cursor, checksum)
	number, name, hasName := strings.Cut(position, ":")
	ms, err := strconv.ParseInt(number, 10, 64)
	if !hasChecksum || !hasName || err != nil {
		return nil, apierr.Invalid("cursor", apierr.Quote(cursor), expectedCursor)
	}
	return &logv1.ListPosition{Ms: ms, Name: name}, nil
}
