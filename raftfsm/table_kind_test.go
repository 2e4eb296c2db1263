package raftfsm

import "testing"

// The stored namespaces are in released snapshots and backups, so they are spelled out here.
func TestKindsOfRecord(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		got, stored string
		kind        recordKind
	}{
		{"shop", "shop", timerRecord},
		{deadLetterNamespace("shop"), "\x00shop", deadLetterRecord},
		{receiptNamespace("shop"), "\x01shop", receiptRecord},
		{JobNamespace("shop", "sent-1"), "\x01shop/sent-1", undoCopyRecord},
		{keyUseNamespace("shop", "sent"), "\x01shop//sent", keyUseRecord},
		{keyUseNamespace("shop", ""), "\x01shop//", keyUseRecord},
		{keyUseNamespace("shop", WebhookQueue("https://a:443")), "\x01shop//\x00https://a:443", keyUseRecord},
		{standInNamespace("shop"), "\x01shop/sent", standInRecord},
		{purgedNamespace("shop"), "\x01shop/purged", goneLetterRecord},
		{redrivenNamespace("shop"), "\x01shop/redriven", goneLetterRecord},
	} {
		p := &profile{namespace: c.got}
		if c.got != c.stored || p.kind() != c.kind || TenantOf(c.got) != "shop" {
			t.Errorf("got %q of kind %d and tenant %q, want %q of kind %d", c.got, p.kind(), TenantOf(c.got), c.stored, c.kind)
		}
		if p.isTimer() != (c.kind == timerRecord) || p.isSideRecord() != c.kind.isSideRecord() {
			t.Errorf("%q: a short cut contradicts kind %d", c.got, c.kind)
		}
	}
}
