package node

import (
	"cmp"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/carillon-timers/carillon/node/archive"
	"github.com/carillon-timers/carillon/node/internal/backup/schedule"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// Defaults and limits of BackupConfig.
const (
	DefaultBackupEvery = time.Hour
	DefaultBackupKeep  = 24
	MaxBackupKeep      = 100_000
)

// BackupConfig has the cluster take backups on a schedule. All nodes of a cluster should say the same.
type BackupConfig struct {
	// To is a directory outside the data directory, or a URL such as s3://bucket/prefix?endpoint=https://host:9000. The
	// keys for S3 come from the variables and files of the AWS tools. Default: none, and then no other field may be set.
	To string
	// Every is the time between two backups, 1 s to 30 days. With 0, the default, it is DefaultBackupEvery.
	Every time.Duration
	// Keep is how many complete backups of this cluster stay in To. With 0, the default, it is DefaultBackupKeep.
	Keep int
	// Tokens adds the access tokens to the backups.
	Tokens bool
	// AllowPartial leaves out the shards that have no leader, where a backup would otherwise fail.
	AllowPartial bool
	// EncryptTo are public keys of age. The secret key of any of them decrypts the backups. Default: no encryption.
	EncryptTo []string
}

// notShown stands in an error for a value that may hold a secret.
const notShown = "(not shown)"

func (c BackupConfig) validate(dataDir string) error {
	if c.To == "" {
		if c.Every != 0 || c.Keep != 0 || c.Tokens || c.AllowPartial || len(c.EncryptTo) > 0 {
			return invalid("Backups.To", `""`, "the other backup options need a destination")
		}
		return nil
	}
	config, err := c.config()
	if err != nil {
		return err
	}
	if !archive.IsURL(c.To) && isInside(c.To, dataDir) {
		return invalid("Backups.To", strconv.Quote(c.To), "expected a directory outside the data directory, best on another disk")
	}
	return cmp.Or(
		within("Backups.Every", config.Every, time.Second, 30*24*time.Hour, "1s to 30d"),
		within("Backups.Keep", config.Keep, 1, MaxBackupKeep, "1 to 100,000"),
	)
}

// config is the Scheduler's config.
func (c BackupConfig) config() (schedule.Config, error) {
	destination, err := archive.New(c.To)
	if err != nil {
		return schedule.Config{}, invalid("Backups.To", notShown, err.Error())
	}
	recipients, err := archive.ParseRecipients(c.EncryptTo)
	if err != nil {
		return schedule.Config{}, invalid("Backups.EncryptTo", notShown, err.Error())
	}
	return schedule.Config{
		Archive:    destination,
		Every:      cmp.Or(c.Every, DefaultBackupEvery),
		Keep:       cmp.Or(c.Keep, DefaultBackupKeep),
		Request:    &carillonv1.BackupRequest{IncludeTokens: c.Tokens, AllowPartial: c.AllowPartial},
		Recipients: recipients,
	}, nil
}

// isInside reports whether a path is a directory, or lies below it. It follows symbolic links.
func isInside(path, dir string) bool {
	path, pathErr := filepath.Abs(path)
	dir, dirErr := filepath.Abs(dir)
	relative, err := filepath.Rel(followLinks(dir), followLinks(path))
	return cmp.Or(pathErr, dirErr, err) == nil && filepath.IsLocal(relative)
}

// followLinks resolves the symbolic links in an absolute path. Unlike filepath.EvalSymlinks, it also follows a link whose
// target does not exist yet, as the data directory does not before the first start.
func followLinks(path string) string {
	linksLeft := 255 // ends a loop of links
	var follow func(path string) string
	follow = func(path string) string {
		if filepath.Dir(path) == path {
			return path
		}
		parent := follow(filepath.Dir(path))
		path = filepath.Join(parent, filepath.Base(path))
		target, err := os.Readlink(path)
		if err != nil || linksLeft == 0 {
			return path
		}
		linksLeft--
		if !filepath.IsAbs(target) {
			target = filepath.Join(parent, target)
		}
		return follow(filepath.Clean(target))
	}
	return follow(path)
}
