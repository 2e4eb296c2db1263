package exportcmd

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
)

func readAll(t *testing.T, text string) (timers []client.TimerStatus, err error) {
	err = eachBatch(t.Context(), []byte(text), time.Unix(1_800_000_000, 0), func(lines []timerLine) error {
		for _, line := range lines {
			timers = append(timers, line.TimerStatus)
		}
		return nil
	})
	return timers, err
}

// CSV got a raw error of JSON, and PHP's empty object was refused.
func TestOtherSpellingsOfAFileGiveTheSameTimers(t *testing.T) {
	t.Parallel()
	for text, plain := range map[string]string{
		"id,at,queue,text,priority\r\n007,2040-01-31 08:00:00+00,q,\"a, \"\"b\"\"\nc\",3\r\nb,1h,q,,\r\n,,,,\r\n": `
			{"id":"007","at":"2040-01-31T08:00:00+00:00","queue":"q","text":"a, \"b\"\nc","priority":3}
			{"id":"b","in":"1h","queue":"q"}`,
		"ID; Cron; Queue; maxAttempts\na;0 9,17 * * *;q;2": `{"id":"a","cron":"0 9,17 * * *","queue":"q","max_attempts":2}`,
		"id\tin\tqueue\tlabels\tjson\na\t5m\tq\t\"{\"\"n\"\":7}\"\t\"[1, \"\"<\"\"]\"": `
			{"id":"a","in":"5m","queue":"q","labels":{"n":"7"},"json":[1, "<"]}`,
		`{"id":"a","in":"5m","queue":"q","labels":[],"retry":[ ]}`: `{"id":"a","in":"5m","queue":"q","labels":{}}`,
	} {
		got, err := readAll(t, text)
		want, plainErr := readAll(t, plain)
		for i := range min(len(got), len(want)) {
			got[i].Due, want[i].Due = got[i].Due.UTC(), want[i].Due.UTC()
		}
		if err != nil || plainErr != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s:\n got %+v, %v\nwant %+v, %v", text, got, err, want, plainErr)
		}
	}
}

func TestAFileThatCannotBeImportedIsExplained(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"tea,3m,kitchen\n":                `begins with "tea,3m,kitchen": expected JSON, such as`,
		"- id: tea\n":                     "or CSV whose first line names the fields",
		"id,run_at\na,1h\n":               `line 2: timer has no field "run_at"`,
		"id,in\na,1h\n\nb,soon\n":         `line 4: invalid in "soon"`,
		"id,in\na,1h,x\n":                 "invalid CSV: record on line 2: wrong number of fields; expected 2 cells",
		"id,in,in\na,1h,2h\n":             `line 2: two columns are named "in"`,
		"id,in,text\na,1h,gr\xfcn\n":      "line 2 is neither UTF-8 nor UTF-16",
		"id,in,labels\na,1h,customer=7\n": `line 2: invalid labels "customer=7": expected JSON`,
	} {
		if _, err := readAll(t, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q:\n got %v\nwant %s", text, err, want)
		}
	}
}
