package outbox

import (
	"strings"
	"testing"
)

// An unescaped character makes a part of the password pass for a port, a host or a database, which errors name.
func TestNoErrorRepeatsThePassword(t *testing.T) {
	t.Parallel()
	for _, settings := range []string{
		"postgres://relay:hunter2@db:port/shop",
		"postgres://relay:hunter2@db/shop?sslmode=maybe",
		"postgres://relay:hunter2@db/shop?sslmode=verify-full&sslrootcert=/no/such/file",
		"postgres://relay:12/hunter2@db/shop",
		"postgres://relay:12?hunter2@db/shop",
		"postgres://relay:a@hunter2@db/shop",
		"postgres://relay:hunter2%zz@db/shop",
		"postgres://db:port/shop?password=hunter2",
		"mysql://relay:hunter2@db/shop",
		"host=db password='hunter2",
		"host=db password=a hunter2",
	} {
		if _, err := parsePostgres(settings); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got %v, want an error without the password", settings, err)
		}
	}
	for _, settings := range []string{
		"postgres://relay:a%40b%2F@db:5432/shop\n",
		"postgresql://relay@db1,db2/shop?application_name=a@b",
		"host=db user=relay password='a@b/ c'",
	} {
		if _, err := parsePostgres(settings); err != nil {
			t.Errorf("%s: %v", settings, err)
		}
	}
}
