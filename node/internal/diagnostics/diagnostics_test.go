package diagnostics

import (
	"bytes"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/carillon-timers/carillon/node/internal/peerrpc/peerrpctest"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

func TestOnlyHarmlessSettingsAreShown(t *testing.T) {
	t.Parallel()
	type storage struct {
		Key     string
		KeyData []byte
		Headers map[string]string
		Unset   string
		Keep    int
	}
	config := struct {
		ID      string
		URLs    []string
		Every   time.Duration
		Storage storage
	}{
		ID: "n1",
		URLs: []string{
			"http://collector:4318/",
			"https://user:secret@collector/secret?key=secret#secret",
			"s3://secret:12/secret@bucket",
			"s3://secret:secret/secret@bucket",
			"user:secret@collector",
		},
		Every:   time.Hour,
		Storage: storage{Key: "secret", KeyData: []byte("secret"), Headers: map[string]string{"a": "secret"}, Keep: 7},
	}
	want := map[string]any{
		"ID":              "n1",
		"URLs":            []string{"http://collector:4318", "https://collector/" + Hidden, Hidden, Hidden, Hidden},
		"Every":           "1h0m0s",
		"Storage.Key":     Hidden,
		"Storage.KeyData": Hidden,
		"Storage.Headers": Hidden,
		"Storage.Unset":   "",
		"Storage.Keep":    7,
	}
	if got := ShowSettings(config, []string{"ID", "URLs"}); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v\nwant %v", got, want)
	}
}

// newServices returns the service of n1, in a cluster where n2 runs and n3 is down. The metrics of n2 cannot be read.
func newServices(settings map[string]any) *Service {
	network := &peerrpctest.Network{}
	var first *Service
	for _, node := range []string{"n2", "n1"} {
		first = New(Deps{
			Peers:    network.Node(node),
			Members:  func() []string { return []string{"n1", "n2", "n3"} },
			Checkup:  func() *carillonv1.NodeCheckup { return &carillonv1.NodeCheckup{Node: node} },
			Settings: settings,
			Metrics:  prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) { return nil, errors.New("broken") }),
		})
	}
	return first
}

func TestACheckupNamesTheSilentMembers(t *testing.T) {
	t.Parallel()
	response := newServices(nil).Checkup(t.Context())
	if len(response.Nodes) != 2 || response.Nodes[1].Node != "n2" || !slices.Equal(response.Silent, []string{"n3"}) {
		t.Errorf("got %v", response)
	}
}

func TestFilesArriveWholeOrWithAReason(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", 2*chunkBytes)
	service := newServices(map[string]any{"Long": long})
	files, errs := map[string][]byte{}, map[string]string{}
	collect := func(chunk *carillonv1.DiagnosticsChunk) error {
		files[chunk.File] = append(files[chunk.File], chunk.Data...)
		errs[chunk.File] = chunk.Error
		return nil
	}
	if err := service.Diagnostics(t.Context(), &carillonv1.DiagnosticsRequest{Node: "n2"}, collect); err != nil {
		t.Fatal(err)
	}
	if !bytes.Contains(files["settings.json"], []byte(long)) || len(files["heap.pprof"]) == 0 || errs["metrics.txt"] != "broken" {
		t.Errorf("%d files, with the errors %q", len(files), errs)
	}
	for want, request := range map[string]*carillonv1.DiagnosticsRequest{
		"ask n3":            {Node: "n3"},
		"one of n1, n2, n3": {Node: "n4"},
		"0 to 1m":           {CpuProfile: durationpb.New(time.Hour)},
	} {
		if err := service.Diagnostics(t.Context(), request, collect); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: got %v, want %q", request, err, want)
		}
	}
}
