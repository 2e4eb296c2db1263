package webhook

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/carillon-timers/carillon/shard"
)

// Policy says where webhooks may go: to public addresses, and to what the configuration allows beyond that. A nil Policy
// allows public addresses alone. It does not change, and may be used by many goroutines.
type Policy struct {
	prefixes []netip.Prefix
	hosts    []string // whole names
	suffixes []string // ".example.com" of "*.example.com"
}

// NewPolicy reads what is allowed beyond public addresses. An entry is a CIDR ("10.0.0.0/8", "fd00::/8"), an address, a
// host name ("hooks.internal"), or all names below one ("*.svc.cluster.local"). What a name that is allowed resolves to
// is not checked. The error is a *shard.InvalidError.
func NewPolicy(allow []string) (*Policy, error) {
	p := &Policy{}
	for _, entry := range allow {
		if err := p.add(strings.TrimSpace(entry)); err != nil {
			return nil, &shard.InvalidError{Field: "Allow", Value: fmt.Sprintf("%q", entry), Limit: err.Error()}
		}
	}
	return p, nil
}

const allowForms = "must be a CIDR, an address, a host name, or * and the end of one (*.example.com)"

func (p *Policy) add(entry string) error {
	if prefix, err := netip.ParsePrefix(entry); err == nil {
		if prefix.Addr().Is4In6() {
			return fmt.Errorf("write %s as an IPv4 network", entry)
		}
		if prefix != prefix.Masked() {
			return fmt.Errorf("it has bits behind its prefix: write %s", prefix.Masked())
		}
		p.prefixes = append(p.prefixes, prefix)
		return nil
	}
	if addr, err := netip.ParseAddr(strings.Trim(entry, "[]")); err == nil {
		if addr.Zone() != "" {
			return errors.New("an address with a zone cannot be allowed")
		}
		addr = addr.Unmap()
		p.prefixes = append(p.prefixes, netip.PrefixFrom(addr, addr.BitLen()))
		return nil
	}
	if strings.ContainsAny(entry, "/:") {
		return errors.New(allowForms)
	}
	name, below := strings.CutPrefix(entry, "*.")
	host, rule := hostName(name)
	switch {
	case rule != "":
		return fmt.Errorf("%s; it %s", rule, allowForms)
	case below:
		p.suffixes = append(p.suffixes, "."+host)
	default:
		p.hosts = append(p.hosts, host)
	}
	return nil
}

// allowsHost reports whether the configuration allows a host by its name, which is in lower case.
func (p *Policy) allowsHost(host string) bool {
	return p != nil && (slices.Contains(p.hosts, host) ||
		slices.ContainsFunc(p.suffixes, func(suffix string) bool { return strings.HasSuffix(host, suffix) }))
}

func (p *Policy) allowsAddr(a netip.Addr) bool {
	return p != nil && slices.ContainsFunc(p.prefixes, func(prefix netip.Prefix) bool { return prefix.Contains(a) })
}

// AddressError says that an address may not be posted to, and what it is.
type AddressError struct {
	Addr netip.Addr
	// Kind is what the address is: "loopback", "private", ...
	Kind string
}

func (e *AddressError) Error() string {
	return fmt.Sprintf("%s is not a public address (%s) and not allowed", e.Addr, e.Kind)
}

// CheckAddr says whether an address may be posted to; the error is an *AddressError. An IPv6 address with an IPv4 one
// in it (IPv4-mapped, NAT64, 6to4) is not public in itself; where it is allowed, the one inside is judged as well.
func (p *Policy) CheckAddr(a netip.Addr) error {
	if a.Zone() != "" {
		return &AddressError{a, "of one link"}
	}
	inner, form := p.embedded(a)
	switch {
	case form == mapped && p.allowsAddr(inner):
		return nil // the same packets as to the one inside
	case form != "" && form != mapped && p.allowsAddr(a):
		if err := p.CheckAddr(inner); err != nil {
			return &AddressError{a, form + " of " + inner.String()}
		}
		return nil
	case form != "":
		return &AddressError{a, form}
	case p.allowsAddr(a):
		return nil
	}
	if kind := specialKind(a); kind != "" {
		return &AddressError{a, kind}
	}
	return nil
}

const mapped = "IPv4-mapped IPv6"

// embedded is the IPv4 address inside an IPv6 one, and by which form it is there; empty if there is none.
func (p *Policy) embedded(a netip.Addr) (inner netip.Addr, form string) {
	if a.Is4() {
		return a, ""
	}
	b := a.As16()
	last := netip.AddrFrom4([4]byte(b[12:]))
	switch {
	case a.Is4In6():
		return last, mapped
	case nat64.Contains(a):
		return last, "NAT64"
	case localNAT64.Contains(a):
		return nat64Address(b, p.translator(a)), "NAT64"
	case sixToFour.Contains(a):
		return netip.AddrFrom4([4]byte(b[2:6])), "6to4"
	case binary.BigEndian.Uint64(b[:8]) == 0 && binary.BigEndian.Uint32(b[8:]) == 0xffff0000:
		return last, "IPv4-translated IPv6"
	}
	return netip.Addr{}, ""
}

// translator is the length of the NAT64 prefix of an address in localNAT64: that of the longest entry which allows it
// (RFC 6052).
func (p *Policy) translator(a netip.Addr) int {
	bits := localNAT64.Bits()
	if p != nil {
		for _, prefix := range p.prefixes {
			if prefix.Contains(a) {
				bits = max(bits, prefix.Bits())
			}
		}
	}
	switch {
	case bits >= 96:
		return 96
	case bits >= 64:
		return 64
	}
	return bits / 8 * 8 // 48 or 56
}

// nat64Address reads the IPv4 address behind a NAT64 prefix of so many bits (RFC 6052): it goes around the ninth byte.
func nat64Address(b [16]byte, bits int) netip.Addr {
	var inner [4]byte
	at := bits / 8
	for i := range inner {
		if at == 8 {
			at++
		}
		inner[i] = b[at]
		at++
	}
	return netip.AddrFrom4(inner)
}

var (
	nat64      = netip.MustParsePrefix("64:ff9b::/96")
	localNAT64 = netip.MustParsePrefix("64:ff9b:1::/48")
	sixToFour  = netip.MustParsePrefix("2002::/16")
	unicast6   = netip.MustParsePrefix("2000::/3")
)

// block is a part of the address space that is not public.
type block struct {
	prefix netip.Prefix
	kind   string
}

// blocks4 is after the IANA registry of special-purpose IPv4 addresses, and one address at which a cloud answers its
// guests.
var blocks4 = blocks(
	"0.0.0.0/8", "unspecified",
	"10.0.0.0/8", "private",
	"100.64.0.0/10", "carrier-grade NAT",
	"127.0.0.0/8", "loopback",
	"169.254.0.0/16", "link-local",
	"172.16.0.0/12", "private",
	"192.0.0.0/24", "reserved",
	"192.0.2.0/24", "documentation",
	"192.88.99.0/24", "reserved",
	"192.168.0.0/16", "private",
	"198.18.0.0/15", "benchmarking",
	"198.51.100.0/24", "documentation",
	"203.0.113.0/24", "documentation",
	"224.0.0.0/4", "multicast",
	"240.0.0.0/4", "reserved",
	"168.63.129.16/32", "a cloud's own",
)

// blocks6 names what is not public of IPv6; the rest outside of 2000::/3 is reserved.
var blocks6 = blocks(
	"::/128", "unspecified",
	"::1/128", "loopback",
	"fc00::/7", "unique local",
	"fe80::/10", "link-local",
	"fec0::/10", "site-local",
	"ff00::/8", "multicast",
	"100::/64", "discard",
	"2001::/32", "Teredo",
	"2001::/23", "reserved",
	"2001:db8::/32", "documentation",
	"3fff::/20", "documentation",
)

func blocks(pairs ...string) []block {
	var all []block
	for i := 0; i < len(pairs); i += 2 {
		all = append(all, block{netip.MustParsePrefix(pairs[i]), pairs[i+1]})
	}
	return all
}

// specialKind says what an address is that is not public; empty if it is.
func specialKind(a netip.Addr) string {
	list := blocks6
	if a.Is4() {
		list = blocks4
	}
	for _, b := range list {
		if b.prefix.Contains(a) {
			return b.kind
		}
	}
	if a.Is6() && !unicast6.Contains(a) || !a.IsValid() {
		return "reserved"
	}
	return ""
}

const (
	// MaxURLBytes bounds the URL of a webhook.
	MaxURLBytes = 2048
	// MaxHostBytes bounds the host in it, so that a queue name can hold scheme, host and port.
	MaxHostBytes = 239
)

// target is a URL that was checked.
type target struct {
	url *url.URL
	// origin is scheme://host:port in lower case, the port always there.
	origin string
}

// CheckURL checks a URL as far as that can be done without the network, and returns scheme://host:port, in lower case and
// with the port. The error is a *shard.InvalidError that names the field webhook, the value and the rule. What a name
// resolves to is checked whenever a connection is made.
func (p *Policy) CheckURL(raw string) (origin string, err error) {
	t, rule := p.parse(raw)
	if rule != "" {
		return "", &shard.InvalidError{Field: "webhook", Value: quote(withoutCredentials(raw)), Limit: rule}
	}
	return t.origin, nil
}

// userInfo matches the user and password of a URL, also of one that cannot be parsed.
var userInfo = regexp.MustCompile(`//[^/@]*:.*@|//[^/]*@`)

// withoutCredentials is a URL as an error may repeat it: errors end up in logs.
func withoutCredentials(raw string) string {
	if len(raw) > MaxURLBytes {
		return "(" + strconv.Itoa(len(raw)) + " bytes)"
	}
	raw = userInfo.ReplaceAllLiteralString(raw, "//...@")
	if base, _, hasQuery := strings.Cut(raw, "?"); hasQuery {
		return base + "?..."
	}
	return raw
}

// parse also returns the rule that the URL breaks; empty if it breaks none.
func (p *Policy) parse(raw string) (target, string) {
	if len(raw) > MaxURLBytes {
		return target{}, "a URL of at most " + strconv.Itoa(MaxURLBytes) + " bytes"
	}
	if strings.ContainsFunc(raw, func(r rune) bool { return r <= ' ' || r > '~' || r == '\\' }) {
		return target{}, "a URL of printable ASCII without spaces and backslashes: " +
			"write other characters as %XX, and names in their xn-- form"
	}
	u, err := url.Parse(raw)
	if err != nil {
		return target{}, "a URL such as https://example.com/hook"
	}
	port := u.Port()
	switch {
	case u.Scheme != "http" && u.Scheme != "https":
		return target{}, "scheme must be http or https"
	case u.Opaque != "" || u.Host == "" || u.Hostname() == "":
		return target{}, "must have a host: https://host/path"
	case u.User != nil:
		return target{}, "must not contain a user name or password; send credentials in the header Authorization"
	case strings.Contains(raw, "#"):
		return target{}, "must not contain a fragment, which would not be sent"
	case port == "" && u.Scheme == "http":
		port = "80"
	case port == "" && u.Scheme == "https":
		port = "443"
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil || n == 0 {
		return target{}, "port must be 1 to 65535"
	}
	host, rule := p.checkHost(u.Hostname(), strings.HasPrefix(u.Host, "["))
	if rule != "" {
		return target{}, rule
	}
	return target{url: u, origin: u.Scheme + "://" + net.JoinHostPort(host, strconv.FormatUint(n, 10))}, ""
}

// checkHost gives a host in its usual form, or the rule that it breaks.
func (p *Policy) checkHost(raw string, bracketed bool) (host, rule string) {
	if addr, err := netip.ParseAddr(raw); err == nil && addr.Is6() == bracketed {
		if err := p.CheckAddr(addr); err != nil {
			return "", err.Error() + " (--webhook-allow)"
		}
		return addr.String(), ""
	}
	if bracketed {
		return "", "what stands in brackets must be an IPv6 address"
	}
	if host, rule = hostName(raw); rule != "" {
		return "", rule
	}
	if host == "localhost" || strings.HasSuffix(host, ".localhost") {
		if loopback := netip.AddrFrom4([4]byte{127, 0, 0, 1}); !p.allowsHost(host) && !p.allowsAddr(loopback) {
			return "", (&AddressError{loopback, "loopback"}).Error() + " (--webhook-allow)"
		}
	}
	return host, ""
}

// hostName returns a host name in lower case, or the rule that it breaks. No name may end in a number, because some
// resolvers read 127.1 as an address.
func hostName(raw string) (name, rule string) {
	name = strings.ToLower(strings.TrimSuffix(raw, "."))
	if name == "" || len(name) > MaxHostBytes {
		return "", "host must have 1 to " + strconv.Itoa(MaxHostBytes) + " bytes"
	}
	labels := strings.Split(name, ".")
	for _, label := range labels {
		if label == "" || len(label) > 63 || label[0] == '-' || label[len(label)-1] == '-' || strings.ContainsFunc(label, notInName) {
			return "", "host must be an address, or a name of letters, digits, '-' and '_' in parts of 1 to 63 bytes"
		}
	}
	last := labels[len(labels)-1]
	if strings.HasPrefix(last, "0x") || !strings.ContainsFunc(last, func(r rune) bool { return r < '0' || r > '9' }) {
		return "", "host ends in a number but is not an IPv4 address in its usual form"
	}
	return name, ""
}

func notInName(r rune) bool {
	return (r < 'a' || r > 'z') && (r < '0' || r > '9') && r != '-' && r != '_'
}

// quote cuts a value for an error.
func quote(raw string) string {
	const most = 128
	if len(raw) > most {
		return strconv.Quote(raw[:most]) + "..."
	}
	return strconv.Quote(raw)
}
