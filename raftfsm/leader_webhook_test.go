package raftfsm

import "testing"

func TestWebhookNamesURLTagAndKey(t *testing.T) {
	t.Parallel()
	r := newReplica(t, Options{})
	r.apply(beginAtNewestLevel(1, 1000))
	r.f.Lead(1)
	for id, key := range map[string]string{"plain": "", "{a}/1": "", "{a}/2": "k", "keyed": "k"} {
		cmd := hooked(id, 5000, 0)
		cmd.GetSchedule().Extra.Key = key
		r.one(1, 1000, cmd)
		want := Webhook{URL: "http://a/", Key: KeyOf(id, key)}
		if id[0] == '{' {
			want.Tag = KeyOf("{a}", "a")
		}
		if got := r.f.Webhook(r.slot(id)); got != want {
			t.Errorf("%s: got %+v, want %+v", id, got, want)
		}
	}
}
