package metadata

import (
	"time"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/transport/auth"
)

// MaxNamespaces bounds the namespaces that are created, and MaxTokens the tokens, because each update carries them all.
const (
	MaxNamespaces = 1000
	MaxTokens     = 1000
)

// Tenancy is the tokens, the namespaces and their records, indexed for the calls that look them up. Like the State that
// holds it, it never changes. The zero value has none of them.
type Tenancy struct {
	// Stored is the form in the log. The other fields follow from it.
	Stored     *logv1.Tenancy
	Grants     map[auth.Hash]*auth.Grant
	Namespaces map[string]*logv1.Namespace
	// Signer signs the tokens of deliveries. It is nil until the cluster has made a key.
	Signer    *auth.Signer
	Queues    map[RecordName]*logv1.Queue
	Calendars map[RecordName]*logv1.Calendar
	// deleted has the remembered names of deleted namespaces. Each schedule looks its namespace up.
	deleted map[string]bool
}

// NewTenancy indexes the stored form, which must not be changed afterwards.
func NewTenancy(stored *logv1.Tenancy) Tenancy {
	if stored == nil {
		return Tenancy{}
	}
	t := Tenancy{
		Stored:     stored,
		Grants:     map[auth.Hash]*auth.Grant{},
		Namespaces: map[string]*logv1.Namespace{},
		Signer:     auth.NewSigner(stored.DeliveryKey),
		Queues:     Queues.index(stored),
		Calendars:  Calendars.index(stored),
		deleted:    map[string]bool{},
	}
	for _, token := range stored.Tokens {
		var hash auth.Hash
		copy(hash[:], token.Hash)
		t.Grants[hash] = grantOf(token)
	}
	for _, ns := range stored.Namespaces {
		t.Namespaces[ns.Name] = ns
	}
	for _, name := range stored.DeletedNamespaces {
		t.deleted[name] = true
	}
	return t
}

func grantOf(token *logv1.Token) *auth.Grant {
	grant := &auth.Grant{
		Name:       token.Name,
		Roles:      token.Roles,
		Namespaces: token.Namespaces,
		Prefix:     token.Prefix,
		Revoked:    token.Revoked,
	}
	if token.ExpiresMs != 0 {
		grant.Expires = time.UnixMilli(token.ExpiresMs)
	}
	return grant
}

// Queue returns the settings of a queue; nil if it has none.
func (t Tenancy) Queue(namespace, name string) *logv1.Queue {
	return t.Queues[RecordName{Namespace: namespace, Name: name}]
}

// Calendar returns a calendar; nil if there is none.
func (t Tenancy) Calendar(namespace, name string) *logv1.Calendar {
	return t.Calendars[RecordName{Namespace: namespace, Name: name}]
}

// GovernsFiring reports whether anything here can keep a timer from firing. A node that restarts must then not fire
// before it has this state again.
func (t Tenancy) GovernsFiring() bool {
	for _, kind := range kinds {
		if kind.governsTimers() && kind.count(t.Stored) > 0 {
			return true
		}
	}
	return len(Deleting(t.Stored)) > 0
}

// ByName finds a token or a namespace in its list; nil if there is none.
func ByName[T interface{ GetName() string }](list []T, name string) (found T) {
	for _, item := range list {
		if item.GetName() == name {
			return item
		}
	}
	return found
}
