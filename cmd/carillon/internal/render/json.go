package render

import (
	"fmt"
	"reflect"
	"strings"
	"sync"

	"github.com/carillon-timers/carillon/client"
)

// jsonFields lists the fields that JSON prints for each type of the SDK, in order and under the names of the contract.
// A field with a question mark is left out while it is empty. Durations are printed as the flags accept them: 1h30m,
// 2d.
var jsonFields = map[reflect.Type]string{
	reflect.TypeFor[client.TimerStatus](): `
		namespace id state? due local? local_due? bound? rule_due? next_due? retry_due? time_left? frozen?
		queue? webhook? payload? payload_base64? content_type? headers? labels? repeat? fired? dead_runs? skipped?
		retry? window? expiry? at_most_once? priority? key? keep_runs? succeed_within? notify? revision? attempt
		created? origin? finished? last_error? retrying? failing? missed? failures_in_a_row? last_success? last_failure?
		last_failure_error? recent_outcomes? shard`,

	reflect.TypeFor[client.RunOrigin](): `id? created due extra?`,

	reflect.TypeFor[client.Missed](): `due at reason`,

	reflect.TypeFor[client.Run](): `due started? duration? attempts outcome note? count`,

	reflect.TypeFor[client.ErrorGroup](): `name count last_died`,

	reflect.TypeFor[client.Token](): `name roles namespaces prefix? created expires? revoked secret?`,

	reflect.TypeFor[client.Namespace](): `
		name created deleting timers bytes quota_bytes max_timers? max_bytes? schedule_rate? delivery_rate? lease?
		initial_backoff? max_backoff? retention? retention_count? retention_bytes? max_attempts? notify?`,

	reflect.TypeFor[client.Repeat](): `
		every? fixed_delay? cron? dialect? period? zone? except? start? local_start? end? max_count? misfire
		max_catch_up? max_lateness? overlap`,

	reflect.TypeFor[client.RetryPolicy](): `
		lease? initial_backoff? max_backoff? multiplier? max_attempts?`,

	reflect.TypeFor[client.Skipped](): `overlap? misfire? merged? late?`,

	reflect.TypeFor[client.Explanation](): `timer events`,

	reflect.TypeFor[client.Event](): `at kind node? epoch? text?`,

	reflect.TypeFor[client.Forecast](): `start step series`,

	reflect.TypeFor[client.ForecastSeries](): `namespace queue before counts after paused`,

	reflect.TypeFor[client.Preview](): `times more zone zone_version warnings? description? cron? end?`,

	reflect.TypeFor[client.PreviewTime](): `due local zone_name notes? weekday?`,

	reflect.TypeFor[client.ClusterStatus](): `
		cluster_id cluster_name? node_id version ready not_ready? members members_alive shards shards_with_leader
		pending overdue map_version now troubles level level_held_back_by level_held? backups?
		copies? copies_whole? restoring_left?
		moves? directory_leader? survives? replace_dead_after? dead_nodes? storage?`,

	reflect.TypeFor[client.TimerStorage](): `in_memory on_disk disk_bytes`,

	reflect.TypeFor[client.Survival](): `node_failures domain_failures domains summary reason?`,

	reflect.TypeFor[client.DeadNode](): `node reason blocked`,

	reflect.TypeFor[client.BackupStatus](): `destination every encrypted last? last_location? last_node?`,

	reflect.TypeFor[client.Queue](): `
		name timers ready in_flight dead consumers overdue concurrency? per_key_concurrency? per_key_rate? rate?
		paused paused_until? failing missed`,

	reflect.TypeFor[client.ConnectedWorker](): `queue name address? polls nodes since last_seen deliveries last_delivery?`,

	reflect.TypeFor[client.JobPlan](): `count first_id? first_due?`,

	reflect.TypeFor[client.Job](): `
		name action selection state planned changed undone in_flight? skipped? refusal? warning? started
		undo_until?`,

	reflect.TypeFor[client.Calendar](): `name days events? warnings?`,

	reflect.TypeFor[client.CalendarEvent](): `name kind? days first last skipped?`,

	reflect.TypeFor[client.Clock](): `now test`,

	reflect.TypeFor[client.ReplicaMove](): `shard from to reason`,

	reflect.TypeFor[client.ClusterChange](): `map_version`,

	reflect.TypeFor[client.Member](): `
		id alive leads replicas client_addr peer_addr gossip_addr http_addr directory_voter version boot_id
		troubles drained? failure_domain? storage?`,

	reflect.TypeFor[client.Shard](): `
		id leader firing epoch replicas pending overdue applied_index troubles`,

	reflect.TypeFor[client.NodeCheckup](): `
		node hostname not_ready? moves_stalled since_scrape scraped bootstrap_expect timeouts cluster_id_pinned exposed
		tls_mode certificate_left certificate_expires_soon auth_required accepts_jwts clock_offset clock_guard
		test_clock memory_used_bytes memory_limit_bytes memory_limit_source memory_low disk_free_bytes
		disk_reserve_bytes volatile_file_system? flushes flush_median flush_p99 leader_lease open_files
		open_files_limit open_files_low far_memory_bytes far_budget_bytes far_disk_bytes load_lag load_stalled
		spills_failing far_damage_found`,

	reflect.TypeFor[client.LogLevel](): `node level`,

	reflect.TypeFor[client.ReplicaTrouble](): `node shard failed reason topic?`,
}

// jsonFielder is a type of a command that is printed like those of jsonFields.
type jsonFielder interface {
	// JSONFields lists the fields in the notation of jsonFields.
	JSONFields() string
}

// jsonForm says how a struct is printed.
type jsonForm struct{ fields []JSONField }

// JSONField is one field of a printed type.
type JSONField struct {
	Name  string // in JSON
	Index []int  // in the Go type, for reflect.Value.FieldByIndex

	key      string // Name in quotes, and a colon
	optional bool   // it is left out while it is empty
	payload  bool   // it holds bytes
	base64   bool   // it holds a payload that is not UTF-8
}

// jsonForms caches a *jsonForm, which may be nil, for each reflect.Type.
var jsonForms sync.Map

// JSONFieldsOf returns the printed fields of a type in their order, or nil if the type has no list of fields.
func JSONFieldsOf(t reflect.Type) []JSONField {
	if form := jsonFormOf(t); form != nil {
		return form.fields
	}
	return nil
}

func jsonFormOf(t reflect.Type) *jsonForm {
	form, cached := jsonForms.Load(t)
	if !cached {
		form = newJSONForm(t)
		jsonForms.Store(t, form)
	}
	return form.(*jsonForm)
}

// newJSONForm returns nil for a type without a list of fields. It panics if the list names a field that does not exist.
func newJSONForm(t reflect.Type) *jsonForm {
	list := jsonFields[t]
	if own, ok := reflect.Zero(t).Interface().(jsonFielder); ok {
		list = own.JSONFields()
	}
	if list == "" {
		return nil
	}
	form := new(jsonForm)
	for word := range strings.FieldsSeq(list) {
		name, optional := strings.CutSuffix(word, "?")
		source, base64 := strings.CutSuffix(name, "_base64")
		source = strings.ReplaceAll(source, "_", "")
		field, ok := t.FieldByNameFunc(func(s string) bool { return strings.EqualFold(s, source) })
		if !ok {
			panic(fmt.Sprintf("%v has no field %s", t, name))
		}
		form.fields = append(form.fields, JSONField{
			Name:     name,
			Index:    field.Index,
			key:      `"` + name + `":`,
			optional: optional,
			payload:  field.Type == reflect.TypeFor[[]byte](),
			base64:   base64,
		})
	}
	return form
}
