package archive

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"

	"filippo.io/age"

	"github.com/carillon-timers/carillon/proto/input"
)

// Backups are encrypted in the format of age (https://age-encryption.org), to public keys. A node therefore holds no
// secret that would open them, and the age command can decrypt them without Carillon.

const (
	encryptedMagic  = "age-encryption.org/"
	secretKeyPrefix = "AGE-SECRET-KEY-"
)

// Recipients are public keys.
type Recipients []age.Recipient

// ParseRecipients reads public keys. Its errors name a key by its position, because it may be a secret one.
func ParseRecipients(keys []string) (Recipients, error) {
	var all Recipients
	for i, key := range keys {
		if strings.Contains(strings.ToUpper(key), secretKeyPrefix) {
			return nil, fmt.Errorf("key %d is a secret key: expected its public key, which age-keygen -y prints", i+1)
		}
		parsed, err := age.ParseRecipients(strings.NewReader(strings.TrimSpace(key)))
		if err != nil {
			return nil, fmt.Errorf("key %d is not valid: expected a public key of age-keygen, such as age1ql3z7hjy…", i+1)
		}
		all = append(all, parsed...)
	}
	if len(all) == 0 {
		return nil, nil
	}
	if _, err := age.Encrypt(io.Discard, all...); err != nil { // not all kinds of keys can be combined
		return nil, err
	}
	return all, nil
}

// Identities are secret keys.
type Identities []age.Identity

// ReadIdentities reads a file that age-keygen has written.
func ReadIdentities(path string) (Identities, error) {
	if strings.Contains(strings.ToUpper(path), secretKeyPrefix) {
		return nil, errors.New("expected the name of a file, not the secret key itself")
	}
	content, err := input.ReadSettings(path)
	if err != nil {
		return nil, err
	}
	if content, err = input.Text(content); err != nil {
		return nil, err
	}
	identities, err := age.ParseIdentities(bytes.NewReader(content))
	if err != nil {
		return nil, fmt.Errorf("%s: expected a file of age-keygen, with a line that begins with %s", path, secretKeyPrefix)
	}
	return identities, nil
}

// ErrEncrypted says that a backup is encrypted, and that no key was given.
var ErrEncrypted = errors.New("the backup is encrypted")

// Decrypt returns the plain content of a backup file, and says whether the file is encrypted.
func Decrypt(file io.Reader, identities Identities) (plain io.Reader, encrypted bool, err error) {
	buffered := bufio.NewReader(file)
	start, err := buffered.Peek(len(encryptedMagic))
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, false, err
	}
	if string(start) != encryptedMagic {
		return buffered, false, nil
	}
	if len(identities) == 0 {
		return nil, true, ErrEncrypted
	}
	plain, err = age.Decrypt(buffered, identities...)
	if _, otherKey := errors.AsType[*age.NoIdentityMatchError](err); otherKey {
		return nil, true, errors.New("the backup is encrypted to another key")
	}
	return plain, true, err
}
