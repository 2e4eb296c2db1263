package node

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/node/internal/diagnostics"
)

// plant sets each text of a struct, at any depth, to what textFor returns for its path.
func plant(config reflect.Value, prefix string, textFor func(path string) string) {
	for i := range config.NumField() {
		path, field := prefix+config.Type().Field(i).Name, config.Field(i)
		switch {
		case !field.CanSet():
		case field.Kind() == reflect.Struct:
			plant(field, path+".", textFor)
		case field.Kind() == reflect.String:
			field.SetString(textFor(path))
		case field.Type() == reflect.TypeFor[[]string]():
			field.Set(reflect.ValueOf([]string{textFor(path)}))
		}
	}
}

// This covers every option that is added later, too.
func TestNoSettingShowsASecret(t *testing.T) {
	t.Parallel()
	var config Config
	plant(reflect.ValueOf(&config).Elem(), "", func(path string) string {
		if slices.Contains(harmlessSettings, path) {
			return "s3://PLANTED:PLANTED@host/PLANTED?key=PLANTED#PLANTED"
		}
		return "PLANTED"
	})
	shown := diagnostics.ShowSettings(config, harmlessSettings)
	for path, value := range shown {
		if strings.Contains(fmt.Sprint(value), "PLANTED") {
			t.Errorf("%s shows %v", path, value)
		}
	}
	for _, path := range harmlessSettings {
		if !strings.Contains(fmt.Sprint(shown[path]), "s3://host") {
			t.Errorf("%s is listed as harmless, and shows %v", path, shown[path])
		}
	}
}

// A node that restarts alone has no metadata, so a client could not even connect to ask what is wrong.
func TestDiagnosticsNeedNoMajority(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.startAll(3)
		for _, id := range []string{"n3", "n2", "n1"} {
			c.stop(id)
		}
		alone := c.start(c.config("n1", 3))
		cl := c.dial(client.Config{Addrs: []string{alone.Addrs().Client}, Lazy: true})
		checkup, err := cl.Checkup(t.Context())
		if err != nil || len(checkup.Nodes) != 1 || checkup.Nodes[0].NotReady == "" || !slices.Equal(checkup.Silent, []string{"n2", "n3"}) {
			t.Errorf("checkup: %+v, %v", checkup, err)
		}
		files, err := cl.Diagnostics(t.Context(), "n1", 0)
		if err != nil || len(files) != 4 || !strings.Contains(string(files[1].Data), `carillon_member_up{node="n3"} 0`) {
			t.Errorf("%d files, %v", len(files), err)
		}
	})
}
