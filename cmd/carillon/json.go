package main

import (
	"encoding/json"
	"fmt"
	"io"
	"reflect"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/carillon-timers/carillon/client"
)

// What the SDK returns is printed as JSON by this table: the fields of each type in their order, under the names of the contract. One with a
// question mark is left out while it is empty. Times are written as the flags take them: 1h30m, 2d.
var jsonFields = map[reflect.Type]string{
	reflect.TypeFor[client.TimerStatus](): `namespace id state? due local? local_due? bound? rule_due? next_due? time_left? frozen?
		queue? webhook? payload? payload_base64? content_type?
		headers? labels? repeat? fired? dead_runs? skipped? retry? window? expiry? at_most_once? priority? key? revision? attempt created? last_error? shard`,
	reflect.TypeFor[client.Token](): `name roles namespaces prefix? created expires? revoked secret?`,
	reflect.TypeFor[client.Namespace](): `name created deleting timers bytes max_timers? max_bytes? schedule_rate? delivery_rate? lease? initial_backoff?
		max_backoff? retention? retention_count? retention_bytes?`,
	reflect.TypeFor[client.Repeat]():      `every? fixed_delay? cron? dialect? period? zone? except? start? local_start? end? max_count? misfire max_catch_up? max_lateness? overlap`,
	reflect.TypeFor[client.RetryPolicy](): `lease? initial_backoff? max_backoff? multiplier? max_attempts?`,
	reflect.TypeFor[client.Skipped]():     `overlap? misfire? merged? late?`,
	reflect.TypeFor[client.Explanation](): `timer events`,
	reflect.TypeFor[client.Event]():       `at kind node? epoch? text?`,
	reflect.TypeFor[deadTimer]():          `key died reason last_error? attempts shard timer`,
	reflect.TypeFor[scheduled]():          `id due? local? zone? revision kept? effect? changes? shard? delivery_under_way? request_id end? warnings?`,
	reflect.TypeFor[cancelled]():          `id outcome revision request_id`,
	reflect.TypeFor[received](): `namespace id queue payload? payload_base64? content_type? headers? labels? due handed_out received lease_end?
		lateness_ms attempt last? at_most_once? epoch revision shard`,
	reflect.TypeFor[client.Forecast]():       `start step series`,
	reflect.TypeFor[client.ForecastSeries](): `namespace queue before counts after paused`,
	reflect.TypeFor[client.Preview]():        `times more zone zone_version warnings? description? cron? end?`,
	reflect.TypeFor[client.PreviewTime]():    `due local zone_name notes? weekday?`,
	reflect.TypeFor[client.ClusterStatus](): `cluster_id cluster_name? node_id version ready not_ready? members members_alive shards shards_with_leader pending overdue
		map_version now troubles level level_held_back_by copies? copies_whole? restoring_left? moves? directory_leader?`,
	reflect.TypeFor[client.Queue]():          `name timers ready in_flight dead consumers overdue concurrency? per_key_concurrency? per_key_rate? paused paused_until?`,
	reflect.TypeFor[client.JobPlan]():        `count first_id? first_due?`,
	reflect.TypeFor[client.Job]():            `name action selection state planned changed undone in_flight? skipped? refusal? warning? started undo_until?`,
	reflect.TypeFor[client.Calendar]():       `name days events? warnings?`,
	reflect.TypeFor[client.CalendarEvent]():  `name kind? days first last skipped?`,
	reflect.TypeFor[client.Clock]():          `now test`,
	reflect.TypeFor[applied]():               `id effect changes? due? local?`,
	reflect.TypeFor[client.ReplicaMove]():    `shard from to reason`,
	reflect.TypeFor[client.ClusterChange]():  `map_version`,
	reflect.TypeFor[backupFile]():            `file timers taken cluster_id paused?`,
	reflect.TypeFor[imported]():              `imported kept failed`,
	reflect.TypeFor[client.Member]():         `id alive leads replicas client_addr peer_addr gossip_addr http_addr directory_voter version boot_id troubles drained?`,
	reflect.TypeFor[client.Shard]():          `id leader firing epoch replicas pending overdue applied_index troubles`,
	reflect.TypeFor[topView]():               `status cluster nodes silent queues`,
	reflect.TypeFor[topNode]():               `node not_ready? clock_offset disk_free_bytes pace`,
	reflect.TypeFor[pace]():                  `fired_per_second retries_per_second writes_per_second lateness_median? lateness_p99?`,
	reflect.TypeFor[client.LogLevel]():       `node level`,
	reflect.TypeFor[namedContext]():          `name current addr namespace? tls`,
	reflect.TypeFor[client.ReplicaTrouble](): `node shard failed reason`,
}

// jsonForm is how a type of jsonFields becomes a struct that encoding/json knows.
type jsonForm struct {
	as     reflect.Type
	fields []jsonField
}

type jsonField struct {
	from     []int // the field of the SDK's type
	optional bool
	base64   bool // of a payload: for bytes that are no text
}

var jsonForms = sync.OnceValue(func() map[reflect.Type]jsonForm {
	forms := make(map[reflect.Type]jsonForm)
	for t, list := range jsonFields {
		var form jsonForm
		var as []reflect.StructField
		for word := range strings.FieldsSeq(list) {
			name, optional := strings.CutSuffix(word, "?")
			source, base64 := strings.CutSuffix(name, "_base64")
			from, ok := t.FieldByNameFunc(func(s string) bool { return strings.EqualFold(s, strings.ReplaceAll(source, "_", "")) })
			if !ok {
				panic(fmt.Sprintf("%v has no %s", t, name))
			}
			form.fields = append(form.fields, jsonField{from.Index, optional, base64})
			tag := reflect.StructTag(fmt.Sprintf(`json:"%s,omitempty"`, name)) // omits nil alone
			as = append(as, reflect.StructField{Name: "X_" + name, Type: reflect.TypeFor[any](), Tag: tag})
		}
		form.as = reflect.StructOf(as)
		forms[t] = form
	}
	return forms
})

// jsonOf is what is encoded in place of a value.
func jsonOf(v reflect.Value) any {
	value := v.Interface()
	switch x := value.(type) {
	case time.Time:
		return stamp(x)
	case time.Duration:
		return spanText(x)
	case *time.Duration:
		return spanText(*x)
	case client.Warnings:
		return x.List()
	case fmt.Stringer:
		return x.String()
	case []byte:
		return x
	}
	switch v.Kind() {
	case reflect.Slice:
		list := make([]any, v.Len())
		for i := range list {
			list[i] = jsonOf(v.Index(i))
		}
		return list
	case reflect.Struct:
	default:
		return value
	}
	form, ok := jsonForms()[v.Type()]
	if !ok {
		return value
	}
	object := reflect.New(form.as).Elem()
	for i, f := range form.fields {
		field := v.FieldByIndex(f.from)
		if f.optional && field.IsZero() {
			continue
		}
		value := jsonOf(field)
		if payload, ok := value.([]byte); ok {
			if len(payload) == 0 || utf8.Valid(payload) == f.base64 {
				continue
			}
			if !f.base64 {
				value = string(payload)
			}
		}
		object.Field(i).Set(reflect.ValueOf(value))
	}
	return object.Interface()
}

// printJSON prints the value on one line.
func printJSON(w io.Writer, value any) error {
	var line strings.Builder
	e := json.NewEncoder(&line)
	e.SetEscapeHTML(false)
	if err := e.Encode(jsonOf(reflect.ValueOf(value))); err != nil {
		return err
	}
	_, err := io.WriteString(w, escapeControls(line.String()))
	return err
}
