// Package docs holds the tests of the manual. A page that nobody runs goes stale, so the tests check every link of the
// repository, and run every sample of README.md and docs/ against a real server.
//
//	make docs                        # all pages
//	make docs PAGE=guides/retries    # one page
//
// Without $CARILLON_BIN, as in "make test", only the links are checked: the samples also need
// the tools that .ci/tools installs.
//
// # How a page is run
//
// Each page gets an empty working directory and a server of its own (carillon dev --nodes 1). Its samples run from top
// to bottom, and share the directory, shell variables and functions. The language of a code block says what happens to it:
//
//	sh        Bash runs it, and every command must succeed.
//	console   Each "$ command" is run. The lines below it must appear in its output, in that order.
//	python    It is run as a program. A sample with a "def test_" is run by pytest.
//	js        It is run as an ES module.
//	go        A whole program is run as it is. In a fragment, ctx and a *client.Client named c are defined, imports are
//	          added, and "return err" fails the test. A fragment's functions and types are visible to the whole page,
//	          and its Test functions are run.
//	sql       psql runs it, on a page with the directive postgres.
//	others    text, json, yaml, mermaid and the like are not run. A block without a language is an error.
//
// Output is compared loosely. Runs of spaces count as one, "..." matches any text, and a shown line may be the start of
// a longer one. A timestamp before the year 2030 matches any timestamp, and a duration such as 1.9s or 12ms any
// duration. Timestamps from 2030 on are compared exactly: use them with the test clock and with "carillon preview".
//
// Pages run in parallel, so the ports 7400 to 7880 of five nodes, and 8080 for a program of the reader, are replaced by
// free ones. A sample must not contact any other address.
//
// # Directives
//
// A directive is an HTML comment, which the reader does not see: <!-- test: skip needs systemd -->. These apply to
// the next code block, and can be combined:
//
//	skip REASON       Do not run it. Its carillon commands and flags are still checked against the command line, Go is
//	                  compiled, and the syntax of Python and JavaScript is checked.
//	file NAME         Save it under that name and do not run it. A later command of the page uses the file.
//	expect TEXT       Its output must contain TEXT.
//	until TEXT        It does not end by itself: stop it once it has printed TEXT.
//	background TEXT   Leave it running, and go on once it has printed TEXT (at once without TEXT).
//	fails             Its commands must end with an exit code other than 0.
//	eventually        Repeat each command until it succeeds and prints what the page shows.
//	output            This text block shows what the previous sample, or one in the background, prints.
//
// These stand alone:
//
//	server OPTIONS    Give the page's "carillon dev" these options too. With "server none" the page starts its own.
//	postgres          Start a PostgreSQL for the page, and put its address into $DATABASE_URL.
//	skip-page REASON  Treat every block of the page as skipped.
//	interrupt         Press Ctrl-C in the newest background sample.
//	setup             The following lines of the comment are shell commands that the reader need not see.
//	prelude LANGUAGE  The following lines of the comment are put before each later python or js sample, in place of
//	                  the previous prelude. For go they are declarations that all fragments of the page can use.
package docs
