package settings

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

// envSetting reads the variable for a key such as {"server", "log-level"}.
func envSetting(cmd *cobra.Command, path, key []string) *setting {
	name := "CARILLON_" + EnvName(strings.Join(key, "_"))
	value, isSet := os.LookupEnv(name)
	switch {
	case isSet && value == "" && mustNotBeEmpty(key):
		return &setting{origin: "$" + name}
	case value == "" && name == "CARILLON_TOKEN_FILE" && os.Getenv("CARILLON_TOKEN") != "":
		// Like any other variable, CARILLON_TOKEN wins over a token file that the config file names.
		return &setting{}
	case value == "" || IsDeliveryVariable(name):
		return nil
	case strings.HasSuffix(name, "_PORT") && strings.HasPrefix(value, "tcp://"):
		// Kubernetes sets such variables for a service named carillon.
		return nil
	case name == "CARILLON_TLS" && path[0] == "server" && isClientTLSDir(value):
		render.Warn(cmd.ErrOrStderr(),
			"ignoring $CARILLON_TLS, which is a client's directory; give the node's own directory with --tls")
		return nil
	}
	return &setting{values: []string{value}, origin: "$" + name}
}

// isClientTLSDir reports whether a directory has a CA certificate but lacks a file that a node needs.
func isClientTLSDir(dir string) bool {
	lacks := func(name string) bool {
		_, err := os.Stat(filepath.Join(dir, name))
		return errors.Is(err, os.ErrNotExist)
	}
	return !lacks("ca.crt") && (lacks("tls.key") || lacks("gossip.keys"))
}

// EnvName spells a key for an environment variable: in upper case, with _ for all but letters and digits.
func EnvName(key string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r >= 'a' && r <= 'z':
			return r - 'a' + 'A'
		case r >= 'A' && r <= 'Z', r >= '0' && r <= '9':
			return r
		}
		return '_'
	}, key)
}

// DeliveryVariables is the variable that lists those with which carillon work describes a delivery to its program. If
// that program runs carillon, a variable such as CARILLON_QUEUE must not become a flag.
const DeliveryVariables = "CARILLON_OF_DELIVERY"

// IsDeliveryVariable reports whether DeliveryVariables lists the variable.
func IsDeliveryVariable(variable string) bool {
	return slices.Contains(strings.Fields(os.Getenv(DeliveryVariables)), variable)
}

type withholdTokenKey struct{}

// withholdToken notes that the command connects to another cluster than the one that $CARILLON_ADDR names.
func withholdToken(cmd *cobra.Command) {
	ctx := cmd.Context()
	if ctx == nil { // during completion
		ctx = context.Background()
	}
	cmd.SetContext(context.WithValue(ctx, withholdTokenKey{}, true))
}

// Token returns $CARILLON_TOKEN, unless it belongs to another cluster than the command of this context connects to.
func Token(ctx context.Context) string {
	if ctx.Value(withholdTokenKey{}) != nil {
		return ""
	}
	return os.Getenv("CARILLON_TOKEN")
}
