package webhook

import (
	"strings"
	"testing"
)

// A comment at the end of a line was taken for more secrets.
func TestSecretsWithComments(t *testing.T) {
	t.Parallel()
	secrets, err := ReadSecrets(strings.NewReader("shop whsec_" + strings.Repeat("A", 32) + " # rotated in May\n"))
	if err != nil || len(secrets["shop"]) != 1 {
		t.Error(len(secrets["shop"]), err)
	}
}
