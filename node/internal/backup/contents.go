package backup

import (
	"context"
	"io"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// contents is a backup that is about to be restored or merged. Its header has been read, and its timers have not.
type contents struct {
	file    *reader
	tenancy *logv1.Tenancy // the backup's namespaces, their records, and its tokens
	// deleted are the namespaces that were being deleted when the backup was taken. Their timers are left out.
	deleted []string
}

// openContents refuses a backup that needs a higher feature level than the cluster has.
func (s *Service) openContents(from io.Reader) (*contents, error) {
	file, err := open(from)
	if err != nil {
		return nil, err
	}
	if err := s.deps.Metadata.RequireLevel(file.header.Level); err != nil {
		return nil, err
	}
	tenancy, err := TenancyOf(file.header)
	if err != nil {
		return nil, err
	}
	return &contents{file: file, tenancy: tenancy, deleted: metadata.FinishAllDeletions(tenancy)}, nil
}

// TenancyOf returns the namespaces, records and tokens of a backup.
func TenancyOf(header *logv1.BackupHeader) (*logv1.Tenancy, error) {
	tenancy := &logv1.Tenancy{}
	return tenancy, tenancy.UnmarshalVT(header.Owned)
}

// addSettings adds those of a backup's namespaces, records and tokens that the cluster lacks. It counts the tokens.
func (s *Service) addSettings(ctx context.Context, backup *logv1.Tenancy) (tokens int32, err error) {
	if backup.SizeVT() == 0 {
		return 0, nil
	}
	_, err = s.deps.Metadata.UpdateTenancy(ctx, func(cluster *logv1.Tenancy) error {
		before := len(cluster.Tokens)
		err := metadata.AddFromBackup(cluster, backup)
		tokens = max(tokens, int32(len(cluster.Tokens)-before)) // a repetition may find them there
		return err
	})
	return tokens, err
}

// firedUpTo is the latest due time, in Unix milliseconds, that the backup's cluster may have reached by now. The clock
// of that cluster's leader and this node's clock may each be off.
func (s *Service) firedUpTo() int64 { return s.deps.Now().Add(2 * s.config.ClockGuard).UnixMilli() }

// highestTerm is the highest term that a backup names, or that a cluster has set for its shards.
func highestTerm(header *logv1.BackupHeader, state *metadata.State) uint64 {
	highest := header.Epoch
	for _, term := range state.FirstTerms {
		highest = max(highest, term)
	}
	return highest
}
