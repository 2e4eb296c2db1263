package local

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"time"
)

// PostgresTools are the programs of an installed PostgreSQL.
type PostgresTools struct {
	// Bin is their directory.
	Bin string
	// User is who runs them; nil means this user. PostgreSQL refuses to run as root.
	User *syscall.Credential
}

// FindPostgres finds PostgreSQL on the path or where Debian puts it. It hands a directory over to the user who will run it.
func FindPostgres(dir string) (PostgresTools, error) {
	initdb, err := exec.LookPath("initdb")
	if err != nil {
		all, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb") // the pattern is valid
		if len(all) == 0 {
			return PostgresTools{}, fmt.Errorf("find PostgreSQL (Debian: postgresql): %w", err)
		}
		initdb = all[len(all)-1]
	}
	initdb, err = filepath.EvalSymlinks(initdb)
	tools := PostgresTools{Bin: filepath.Dir(initdb)}
	if err != nil || os.Geteuid() != 0 {
		return tools, err
	}
	account, err := user.Lookup("postgres")
	if err != nil {
		return tools, fmt.Errorf("PostgreSQL does not run as root: %w", err)
	}
	uid, uidErr := strconv.Atoi(account.Uid)
	gid, gidErr := strconv.Atoi(account.Gid)
	if err := errors.Join(uidErr, gidErr); err != nil {
		return tools, err
	}
	tools.User = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	return tools, os.Chown(dir, uid, gid)
}

// Run runs one of the programs to its end.
func (t PostgresTools) Run(ctx context.Context, dir, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, filepath.Join(t.Bin, name), args...)
	cmd.Dir = dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: t.User}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, out)
	}
	return nil
}

// Postgres is one PostgreSQL server. Its superuser, postgres, needs no password; all other roles do.
type Postgres struct {
	Process
	Tools PostgresTools
	Port  int
	// Dir has its data and its log. The user who runs the server can write there.
	Dir string
}

// StartPostgres creates a server in a temporary directory and starts it. Settings are written as "name=value".
func StartPostgres(ctx context.Context, settings ...string) (*Postgres, error) {
	dir, err := os.MkdirTemp("", "carillon-postgres-")
	if err != nil {
		return nil, err
	}
	p := &Postgres{Dir: dir}
	err = p.create(ctx, settings)
	if err == nil {
		err = p.Resume(ctx)
	}
	if err != nil {
		p.Remove()
		return nil, err
	}
	return p, nil
}

func (p *Postgres) create(ctx context.Context, settings []string) (err error) {
	p.Tools, err = FindPostgres(p.Dir)
	if err != nil {
		return err
	}
	p.Port, err = new(Ports).Reserve()
	if err != nil {
		return err
	}
	data := filepath.Join(p.Dir, "data")
	err = p.Tools.Run(ctx, p.Dir, "initdb", "-D", data, "-U", "postgres", "--auth=trust",
		"-E", "UTF8", "--no-locale", "--no-sync")
	if err != nil {
		return err
	}
	p.Name = "postgres"
	p.Path = filepath.Join(p.Tools.Bin, "postgres")
	p.Log = filepath.Join(p.Dir, "postgres.log")
	p.User = p.Tools.User
	p.Args = []string{"-D", data, "-p", strconv.Itoa(p.Port), "-h", "127.0.0.1", "-c", "unix_socket_directories="}
	for _, setting := range settings {
		p.Args = append(p.Args, "-c", setting)
	}
	const logins = "host all postgres 127.0.0.1/32 trust\nhost all all 127.0.0.1/32 scram-sha-256\n"
	return os.WriteFile(filepath.Join(data, "pg_hba.conf"), []byte(logins), 0o600)
}

// Resume starts the server if it is down, and waits until it accepts connections.
func (p *Postgres) Resume(ctx context.Context) error {
	if err := p.Start(); err != nil {
		return err
	}
	for p.Tools.Run(ctx, p.Dir, "pg_isready", "-d", p.URL("postgres")) != nil {
		if !p.Up() {
			log, _ := os.ReadFile(p.Log) // it only adds to the error
			return fmt.Errorf("PostgreSQL has ended: %s", log)
		}
		if err := Pause(ctx, 100*time.Millisecond); err != nil {
			return fmt.Errorf("PostgreSQL is not ready: %w", err)
		}
	}
	return nil
}

// Crash ends the server without a checkpoint, so that its next start recovers from the log.
func (p *Postgres) Crash() { p.End(syscall.SIGQUIT) }

// Remove ends the server and deletes its directory.
func (p *Postgres) Remove() {
	p.Crash()
	_ = os.RemoveAll(p.Dir) // it is a temporary directory
}

// URL is the superuser's address of a database.
func (p *Postgres) URL(database string) string {
	return fmt.Sprintf("postgres://postgres@127.0.0.1:%d/%s", p.Port, database)
}
