package metadata

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

// withRecords has one record of every kind in each namespace. It finds the kinds in the contract, not in this package.
func withRecords(namespaces ...string) *logv1.Tenancy {
	t := &logv1.Tenancy{}
	for _, namespace := range namespaces {
		t.Namespaces = append(t.Namespaces, &logv1.Namespace{Name: namespace})
		for _, field := range recordFields() {
			record := t.ProtoReflect().Mutable(field).List().AppendMutable().Message()
			record.Set(field.Message().Fields().ByName("namespace"), protoreflect.ValueOfString(namespace))
			record.Set(field.Message().Fields().ByName("name"), protoreflect.ValueOfString("x"))
		}
	}
	return t
}

func recordFields() (owned []protoreflect.FieldDescriptor) {
	fields := new(logv1.Tenancy).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		if m := fields.Get(i).Message(); m != nil && m.Fields().ByName("namespace") != nil {
			owned = append(owned, fields.Get(i))
		}
	}
	return owned
}

// A kind that is added to the contract and not to kinds would outlive its namespace.
func TestDeletionRemovesEveryKindOfRecord(t *testing.T) {
	t.Parallel()
	if len(recordFields()) != len(kinds) {
		t.Errorf("the contract has %d kinds of records, and kinds lists %d", len(recordFields()), len(kinds))
	}
	all := withRecords("shop", "blog")
	BeginDeletion(all, "shop", raftfsm.NewestLevel)
	if Jobs.Find(all, "shop", "x") != nil || Queues.Find(all, "shop", "x") == nil || Calendars.Find(all, "shop", "x") == nil {
		t.Errorf("jobs must go first, and settings must stay as long as the timers: %v", all)
	}
	FinishDeletion(all, "blog") // it is not being deleted
	FinishDeletion(all, "shop")
	want := withRecords("blog")
	want.DeletedNamespaces = []string{"shop"}
	if !proto.Equal(all, want) || !NewTenancy(all).IsDeleted("shop") {
		t.Errorf("got %v, want %v", all, want)
	}
}

func TestARestoreKeepsWhatTheClusterHas(t *testing.T) {
	t.Parallel()
	saved := NewTenancy(withRecords("shop", "blog")).ForBackup()
	cluster := &logv1.Tenancy{Queues: []*logv1.Queue{{Namespace: "shop", Name: "x", Concurrency: 7}}}
	if err := AddFromBackup(cluster, saved); err != nil {
		t.Fatal(err)
	}
	want := withRecords("shop", "blog")
	want.Jobs = nil
	want.Queues[0].Concurrency = 7
	if !proto.Equal(cluster, want) {
		t.Errorf("got %v, want %v", cluster, want)
	}
}

func TestRecordsAreBounded(t *testing.T) {
	t.Parallel()
	all := &logv1.Tenancy{}
	put := func(namespace string, i int) error {
		return Queues.Put(all, &logv1.Queue{Namespace: namespace, Name: fmt.Sprint("q", i)})
	}
	for i := range maxRecordsPerNamespace {
		if err := put("shop", i); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(put("shop", 0), put("blog", 0)); err != nil {
		t.Errorf("a replacement, or a record of another namespace: %v", err)
	}
	if err := put("shop", maxRecordsPerNamespace); err == nil || !strings.Contains(err.Error(), "at most 200 queues") {
		t.Errorf("one too many: %v", err)
	}
}

// What a backup brought along was added to what the cluster had, beyond all limits.
func TestRestoreKeepsTheLimits(t *testing.T) {
	t.Parallel()
	for kind, c := range map[string]struct {
		limit int
		add   func(*logv1.Tenancy, string)
	}{
		"namespace": {MaxNamespaces, func(to *logv1.Tenancy, name string) {
			to.Namespaces = append(to.Namespaces, &logv1.Namespace{Name: name})
		}},
		"queue": {maxRecordsPerNamespace, func(to *logv1.Tenancy, name string) { to.Queues = append(to.Queues, &logv1.Queue{Name: name}) }},
		"calendar": {
			limit: maxRecordsPerNamespace,
			add: func(to *logv1.Tenancy, name string) {
				to.Calendars = append(to.Calendars, &logv1.Calendar{Name: name})
			},
		},
	} {
		var saved logv1.Tenancy
		for i := range c.limit {
			c.add(&saved, fmt.Sprint(i))
		}
		for has, fits := range map[string]bool{"0": true, "another": false} {
			var all logv1.Tenancy
			c.add(&all, has)
			if err := AddFromBackup(&all, &saved); fits != (err == nil) || !fits && !strings.Contains(err.Error(), kind) {
				t.Errorf("beside the %s %q: %v", kind, has, err)
			}
		}
	}
}
