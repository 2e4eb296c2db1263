package convert

import (
	"fmt"
	"strconv"
	"strings"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/transport/apierr"
)

const (
	// exportLevel is the feature level from which every node knows the cursor of an export.
	exportLevel = 4
	// maxExportParts is how many parts of one export can be read at a time.
	maxExportParts = 16
)

// ExportPosition is how far one part of an export has come.
type ExportPosition struct {
	// Shard is the one that is being read. Shards is the highest number of them that any node has told of.
	Shard, Shards int
	// Parts share the FirstShards, which the cluster had when the export began, by taking turns.
	Parts, FirstShards int
	// View is the name under which the shard's leader keeps its place. Without one, the shard goes on After an ID.
	View, After string
}

// ExportStarts returns where the parts of an export begin. There is at least one.
func ExportStarts(parts, shards int) (starts []ExportPosition) {
	parts = max(1, min(parts, shards))
	for shard := range parts {
		starts = append(starts, ExportPosition{Shard: shard, Shards: shards, Parts: parts, FirstShards: shards})
	}
	return starts
}

// NextShard moves to the beginning of the part's next shard, and reports whether there is one. Each part ends with all
// shards that splits have added, because those may have timers that its own shards had given up.
func (p *ExportPosition) NextShard() bool {
	p.View, p.After = "", ""
	if p.Shard < p.FirstShards {
		p.Shard = min(p.Shard+p.Parts, p.FirstShards)
	} else {
		p.Shard++
	}
	return p.Shard < p.Shards
}

func exportChecksum(r *carillonv1.ListRequest) string {
	return QueryChecksum("export", Namespace(r.Namespace), r.Prefix)
}

// ExportCursor returns the cursor for a position.
func ExportCursor(r *carillonv1.ListRequest, p ExportPosition) string {
	return fmt.Sprintf("%d:%d:%d:%d:%s:%s%s", p.Shard, p.Shards, p.Parts, p.FirstShards, p.View, p.After, exportChecksum(r))
}

// ParseExportCursor undoes ExportCursor.
func ParseExportCursor(r *carillonv1.ListRequest) (p ExportPosition, err error) {
	if err := CheckText("cursor", r.Cursor, maxLongCursorBytes); err != nil {
		return p, err
	}
	invalid := apierr.Invalid("cursor", apierr.Quote(r.Cursor), expectedCursor)
	rest := strings.TrimSuffix(r.Cursor, exportChecksum(r))
	for _, number := range []*int{&p.Shard, &p.Shards, &p.Parts, &p.FirstShards} {
		var text string
		text, rest, _ = strings.Cut(rest, ":")
		value, err := strconv.ParseUint(text, 10, 16)
		if err != nil {
			return p, invalid
		}
		*number = int(value)
	}
	p.View, p.After, _ = strings.Cut(rest, ":")
	if p.Shard >= p.Shards || p.Parts == 0 {
		return p, invalid
	}
	return p, nil
}

// IsExport reports whether a list is an export. One that begins while an older node could get its next call is not: it is
// a list by ID to its end.
func IsExport(r *carillonv1.ListRequest, level uint32) (bool, error) {
	switch {
	case r.Parts < 0 || r.Parts > maxExportParts:
		return false, apierr.Invalid("parts", fmt.Sprint(r.Parts), fmt.Sprintf("0 to %d", maxExportParts))
	case r.Parts > 0 && !r.Export:
		return false, apierr.InvalidBecause("parts", fmt.Sprint(r.Parts), "only an export has parts")
	case !r.Export:
		return false, nil
	case r.Filter.SizeVT() > 0:
		return false, apierr.InvalidBecause("filter", "(set)", "an export selects by prefix only")
	case r.Sort != carillonv1.Sort_SORT_UNSPECIFIED:
		return false, apierr.InvalidBecause("sort", r.Sort.String(), "an export has no order")
	case r.Cursor == "":
		return level >= exportLevel, nil
	}
	return strings.HasSuffix(r.Cursor, exportChecksum(r)), nil
}
