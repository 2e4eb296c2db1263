package raftfsm

import "github.com/carillon-timers/carillon/raftfsm/internal/wire"

// Webhook is what decides whether a due timer may be posted ahead of others that wait for the same host.
type Webhook struct {
	URL string
	// Tag stands for the hash tag in the timer's ID, and Key for its key; each is 0 if the timer has none. Timers that share
	// either keep their order.
	Tag, Key Key
}

// Webhook is that of the timer in a slot; empty if the slot is free.
func (f *FSM) Webhook(slot uint32) (w Webhook) {
	f.mu.Lock()
	defer f.mu.Unlock()
	r := f.s.table.at(slot)
	if r.where == 0 {
		return w
	}
	c := f.s.table.body(&r)
	if tag := hashTag(c.id); tag != c.id {
		w.Tag = KeyOf(c.id, tag)
	}
	wire.EachField(c.extra, func(field, _ uint64, text []byte) {
		switch field {
		case extraWebhookField:
			w.URL = string(text)
		case extraKeyField:
			w.Key = KeyOf(c.id, wire.AsText(text))
		}
	})
	return w
}
