// Package webhook delivers the timers whose target is a URL. It takes them from the shards' ready lists when their host
// has capacity (poster.go, host.go), posts each (post.go), reads and classifies the response (body.go, outcome.go), and
// acks or retries the timer accordingly (settle.go). The paths of a host (routes.go) share its slots (shares.go, gate.go),
// whose number is fixed or adapts to the host (adaptive.go, window.go, drain.go).
//
// # Invariants
//
//   - A request goes to an address that was checked after the name was resolved, never to the name (address.go, dial.go).
//   - A timer is posted as soon as it is taken. No lease runs while it waits, and a waiting timer can be cancelled.
//   - A host has at most Config.Concurrency posts in flight, or MaxAutoConcurrency, and Config.Rate a second. All hosts
//     share MaxTotal deliveries and then take turns.
//   - A host that has not responded three times in a row gets one post at a time. After time-outs, paths that have not
//     been slow may still have spare slots. All such hosts together get half of MaxTotal, and then take turns.
//   - A path is refused a slot only while the host has a post in flight, whose end dispatches again.
//   - A post ends before its lease: after Config.Timeout, or a quarter of the lease (at most 1 s) before its end.
//   - A post keeps its slot, and is not settled, until the body of its response has ended or it is given up.
//   - An attempt is one post. A request is sent again only if it never left, or if HTTP/2 says that it was not processed.
//   - Logs name only the host, because the URL and the headers may hold secrets.
//   - A stop ends within Config.StopTimeout: three quarters for posts to finish, an eighth to settle them, and an eighth
//     to give up.
//
// # Goroutines
//
// Each post has a goroutine that also settles it. Run waits for all of them. No mutex is held while a ready list is
// asked or a request is sent. A ready list calls its gate, which takes the Poster's mutex.
package webhook
