package diagnostics

import (
	"net/url"
	"reflect"
	"slices"
	"strings"
	"time"
)

// Hidden stands for a value that is set and may not be shown.
const Hidden = "(hidden)"

// ShowSettings returns the fields of a configuration struct by their paths, such as TLS.Mode. Numbers, switches and times
// cannot be secrets, and are always shown. Anything else is shown only if its path is listed as harmless, and even then
// a URL is cut down to its scheme and host.
func ShowSettings(config any, harmless []string) map[string]any {
	shown := map[string]any{}
	addFields(shown, "", reflect.ValueOf(config), harmless)
	return shown
}

func addFields(shown map[string]any, prefix string, config reflect.Value, harmless []string) {
	for i := range config.NumField() {
		field, value := config.Type().Field(i), config.Field(i)
		path := prefix + field.Name
		switch {
		case !field.IsExported():
		case value.Kind() == reflect.Struct && value.Type() != reflect.TypeFor[time.Time]():
			addFields(shown, path+".", value, harmless)
		default:
			shown[path] = showValue(value, slices.Contains(harmless, path))
		}
	}
}

func showValue(value reflect.Value, harmless bool) any {
	switch v := value.Interface().(type) {
	case time.Duration:
		return v.String()
	case time.Time, bool, int, int32, int64, uint32, uint64, float64:
		return v
	case string:
		if harmless {
			return showText(v)
		}
	case []string:
		if harmless && len(v) > 0 {
			texts := make([]string, len(v))
			for i, text := range v {
				texts[i] = showText(text)
			}
			return texts
		}
	}
	if value.IsZero() {
		return ""
	}
	return Hidden
}

// showText drops the parts of a URL that can carry credentials: user, password, path, query and fragment.
func showText(text string) string {
	if !strings.Contains(text, "://") {
		if strings.ContainsAny(text, "@?") { // a URL that lacks its scheme
			return Hidden
		}
		return text
	}
	parsed, err := url.Parse(text)
	// A password with a slash in it makes the user look like the host, and leaves the @ in a later part.
	if err != nil || strings.Contains(parsed.Path+parsed.RawQuery+parsed.Fragment, "@") {
		return Hidden
	}
	origin := parsed.Scheme + "://" + parsed.Host
	if origin != strings.TrimSuffix(text, "/") {
		return origin + "/" + Hidden
	}
	return origin
}
