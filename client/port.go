package client

import (
	"context"
	"io"
	"net/http"
	"strings"
	"time"
)

const (
	// portHeader marks the responses of a node's ports that are not the client port.
	portHeader = "Carillon-Port"
	// portTimeout limits a request to such a port.
	portTimeout  = time.Second
	maxPortBytes = 512
)

// identifyPort explains an address that accepted a connection but did not speak gRPC. Users often give a node's HTTP or
// peer port by mistake; those ports say so, and name the client port. It returns nil if it finds no explanation.
func (c *Client) identifyPort(ctx context.Context, addr string, err error) error {
	if c.cfg.TLS != "" || isProxy(addr) {
		return handshakeError(addr, err)
	}
	if !strings.Contains(err.Error(), "server preface") || c.cfg.Credentials != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, portTimeout)
	defer cancel()
	ask, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr, nil)
	if err != nil {
		return nil
	}
	answer, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(ask) // without a proxy
	if err != nil {
		return nil
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(io.LimitReader(answer.Body, maxPortBytes))
	if err != nil || answer.Header.Get(portHeader) == "" {
		return nil
	}
	return &InvalidError{Field: "address", Value: addr, Limit: strings.TrimSpace(string(text))}
}
