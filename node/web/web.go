// Package web has the page that a node shows a browser. It is plain files: ES modules that make the same calls as any client.
//
// A view is a module in page/views with a line in page/app.js. All text goes into the page through h of page/dom.js, as text; the node's
// content policy lets no script write markup.
package web

import (
	"embed"
	"net/http"
)

//go:embed page
var files embed.FS

// ServeIndex answers with the page itself. It holds no data, so it needs no token.
func ServeIndex(w http.ResponseWriter, r *http.Request) { serve(w, r, "page/index.html") }

// ServeFile answers with what the page loads from /page/.
func ServeFile(w http.ResponseWriter, r *http.Request) { serve(w, r, r.URL.Path) }

func serve(w http.ResponseWriter, r *http.Request, name string) {
	w.Header().Set("Cache-Control", "no-cache") // modules of two versions do not fit together
	http.ServeFileFS(w, r, files, name)
}
