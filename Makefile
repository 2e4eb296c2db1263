# Carillon. `make help` lists what there is; CI calls nothing but make.
SHELL := /bin/bash
.DEFAULT_GOAL := help

# Go compiles every dependency again for each set of settings, so all targets share those of the released binary.
# Only the race detector needs others.
export CGO_ENABLED := 0
export GOFLAGS     := $(filter-out -trimpath,$(shell go env GOFLAGS)) -trimpath

BIN        := bin/carillon
VERSION    ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)
LDFLAGS    := -s -w -X main.version=$(VERSION)
STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.2
FUZZTIME   ?= 20000x
# Some tests wait, so more packages and tests run at once than a small machine has processors.
PARALLEL   ?= 4
# The packages whose tests take longest start first.
LONGEST    := ./cmd/carillon ./jepsen-lite/simulate ./node ./jepsen-lite/model ./shard
# These start no goroutine, so the race detector runs only their tests that do. node/house_race_test.go checks that.
SEQUENTIAL := ./raftfsm ./wheel ./shard/recur ./shard/ring ./proto/codec ./proto/input ./cmd/carillon/internal/linesort
CONCURRENT  = $(filter-out $(shell go list $(SEQUENTIAL)),$(shell go list $(LONGEST) ./...))
KILLS      ?= 20
SCENARIO   ?= kills
SCENARIOS  ?= kills freezes slow memory bad-days $(if $(filter 0,$(shell id -u)),full hangs ailing backlogs power power-bolt)
DRILLS     ?= upgrade total-loss copies backup majority travel refound deleted pair domain autoreplace far-damage far-outage
TRAPS      ?= log-gap old-disk old-acks old-binary
LANES      ?= 2
TESTFLAGS  ?=
BENCHFLAGS ?=
FOR        ?= 30m
MODELFLAGS ?=
SIMFLAGS   ?=
OUTBOXFLAGS ?=
ALERTFLAGS ?=
ZONEINFO   ?= /usr/share/zoneinfo
ARCHES     ?= amd64 arm64
# Debian's, which sees Debian's Selenium.
PYTHON     ?= /usr/bin/python3
BESIDE     := PYTHONPATH=client/python deploy/with-cluster.sh $(BIN)
# What make proto writes for the Python and JavaScript SDKs.
SDK_GENERATED := client/python/carillon/_contract.py client/python/carillon/models.py client/js/lib/contract.cjs client/js/lib/models.d.ts
# Helm brings all types of Kubernetes along: without optimizing they compile much sooner.
TOOLS      := CGO_ENABLED=0 GOFLAGS="-trimpath '-gcflags=k8s.io/...=-N -l -dwarf=false'"

# The heaps of tests are so small that collecting garbage at the default rate can take half of their time.
GO_TEST    := GOGC=400 go test -vet=off -p $(PARALLEL) -parallel $(PARALLEL)

.PHONY: alerts lint docs clients openapi outbox bench-outbox proxies containers page screenshots dist tools shipping
.PHONY: help build run test check fmt vet static fresh race race-build simulate fuzz bench bench-cluster bench-far bench-sdks bench-compare bench-page model jepsen jepsen-all zones zones-age roots roots-age proto cluster image clean

help: ## show this list
	@awk -F':.*## ' '/^[a-z-]+:.*## /{printf "  make %-13s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

build: ## build the one binary, bin/carillon (static)
	go build -ldflags '$(LDFLAGS)' -o $(BIN) ./cmd/carillon

run: build ## build it and start a three-node cluster in one process
	$(BIN) dev

test: ## run the Go tests; vet is left to make check
	$(GO_TEST) $(TESTFLAGS) $(LONGEST) ./...

check: fmt vet static fresh test race ## all that must hold: format, vet, staticcheck, fresh generated code, tests, the race detector

fmt:
	@bad=$$(gofmt -l $$(git ls-files '*.go' | grep -v '\.pb\.go$$')); \
	if [ -n "$$bad" ]; then echo "gofmt would change:"; echo "$$bad"; exit 1; fi

vet:
	go vet ./...

static:
	go run $(STATICCHECK) ./...

fresh: proto
	@changed=$$(git status --porcelain -- proto $(SDK_GENERATED)); \
	if [ -n "$$changed" ]; then echo "generated code is not fresh, run make proto and commit:"; echo "$$changed"; exit 1; fi

race race-build: export CGO_ENABLED := 1
# With more than one processor the race detector of Go 1.26 can crash in a synctest bubble, whose timers share one
# context among threads. It finds races by what is not synchronized, so it needs no second processor.
# By default each process sleeps for a second before it exits, and the tests of the command start hundreds.
race: export GORACE := atexit_sleep_ms=0
race: ## run the race detector on the tests in which goroutines meet, with fewer seeds and rounds
	@echo go test -race -short ./...; GOMAXPROCS=1 $(GO_TEST) -race -short $(TESTFLAGS) $(CONCURRENT)
	$(GO_TEST) -race -run '^TestConcurrent' $(TESTFLAGS) $$(grep -l '^func TestConcurrent' $(SEQUENTIAL:=/*_test.go) | xargs dirname | uniq)

# It compiles what make race needs, and links nothing.
race-build:
	@go list -race -export -test $(CONCURRENT) >/dev/null

lint: ## lint and type-check the Python, JavaScript and shell; this and the targets up to shipping need what .ci/tools installs
	tsc -p .ci/tsconfig.json
	tsc -p client/js/tsconfig.json
	flake8 --max-line-length 125 client node/web
	mypy --strict --python-version 3.9 --cache-dir /dev/null client/python client/conformance client/benchmark
	shellcheck .ci/run .ci/tools deploy/*.sh deploy/package/*.sh

docs: build ## run the samples of the README and the manual; PAGE=guides/retries runs one page
	CARILLON_BIN=$(abspath $(BIN)) PYTHON=$(PYTHON) go test -count=1 -parallel 8 ./docs -run 'Links|Samples/$(PAGE)'

clients: build docs ## test the three SDKs: the conformance suite, and what only Python or JavaScript has
	go test ./client/conformance -count=1 -binary $(abspath $(BIN)) -python $(PYTHON) & conformance=$$!; \
	export CARILLON_BIN=$(abspath $(BIN)) PYTHONPATH=$(CURDIR)/client/python; failed=0; \
	CARILLON_TEST_PORT=17300 timeout 300 node --test client/js/test/sdk.test.mjs || failed=1; \
	CARILLON_TEST_PORT=17100 timeout 300 $(PYTHON) -m pytest -q -p no:cacheprovider client/python/tests || failed=1; \
	wait $$conformance && exit $$failed

openapi: build ## generate clients from /openapi.json with oapi-codegen and ogen, and run them against a cluster
	BASE_PORT=$${BASE_PORT:-17500} deploy/with-cluster.sh $(BIN) sh -c 'cd client/openapi && go generate && go test -count=1 -vet=off -gcflags=./generated/...=-N\ -l .'

proxies: build ## run the examples for nginx and HAProxy before a real cluster
	CARILLON_BIN=$(abspath $(BIN)) PATH=$$PATH:/usr/sbin:$(CURDIR)/bin/tools/usr/sbin go test -count=1 ./deploy/proxy

containers: build ## test the image and the Compose file, where a Docker engine runs
	CARILLON_BIN=$(abspath $(BIN)) go test -vet=off -count=1 ./deploy

page: build ## test the web page in headless Chromium
	$(BESIDE) timeout 300 $(PYTHON) -m unittest discover node/web

outbox: build ## test the PostgreSQL outbox, with one round of faults; OUTBOXFLAGS='-for 10m' repeats them
	go test ./jepsen-lite/outbox -count=1 -timeout 0 -parallel 8 -binary $(abspath $(BIN)) -python $(PYTHON) $(OUTBOXFLAGS)

screenshots: build ## take the pictures of the README and the manual anew (6 min)
	$(BESIDE) timeout 600 $(PYTHON) node/web/screenshots.py node/web

shipping: ARCHES = $(shell go env GOARCH)
shipping: dist tools ## test the deb, the Helm chart, the alerts and the dashboard
	cd deploy/tools && PATH=$$PATH:$(CURDIR)/bin/tools/usr/bin ../../bin/tools/tools.test

tools:
	$(TOOLS) go test -C deploy/tools -c -vet=off -ldflags=-s -o ../../bin/tools/

bin/tools/nfpm: deploy/tools/go.mod
	$(TOOLS) go build -C deploy/tools -ldflags=-s -o ../../$@ github.com/goreleaser/nfpm/v2/cmd/nfpm

dist: build bin/tools/nfpm ## build tar.gz, deb, rpm and the image for ARCHES (amd64 arm64) into bin/dist
	+deploy/package/build.sh $(VERSION) $(ARCHES)

# The model test runs beside the simulation, unless SIMFLAGS asks for certain runs. The first failure ends both.
simulate: ## break whole clusters in simulated time, on random seeds FOR (30m) so long; SIMFLAGS are in docs/internals/simulation.md
	go test -vet=off -c -o bin/ ./jepsen-lite/simulate ./jepsen-lite/model
	@cd jepsen-lite/simulate; trap 'jobs -p | xargs -r kill' EXIT; \
	../../bin/simulate.test -test.v -test.run '^TestSimulation$$' -for $(FOR) -seed 0 $(SIMFLAGS) & \
	$(if $(SIMFLAGS),,GOMAXPROCS=1 GOGC=400 ../../bin/model.test -test.run '^TestClusterAgainstModel$$' -for $(FOR) -seed 0 &) \
	wait -n $(if $(SIMFLAGS),,&& wait -n)

fuzz: ## fuzz each decoder and model FUZZTIME (20000x) times; a time, like 60s, can end in a false "deadline exceeded"
	@set -e; for pkg in $$(go list ./...); do \
	  for f in $$(go test -list '^Fuzz' $$pkg | grep '^Fuzz' || true); do \
	    echo "== $$pkg $$f"; go test -run '^$$' -fuzz "^$$f$$" -fuzztime $(FUZZTIME) $$pkg; done; done

bench: ## the benchmarks of the wheel, the queue, the executor and the state; the last table says which targets are met
	go test -run '^$$' -bench . -skip '^Benchmark(Sleep|Lateness|Idle)$$' -benchmem ./wheel/... ./raftfsm/... ./shard/... ./transport/...
	cd wheel/bench && go run .

bench-cluster: build ## measure three real servers (7 min); BENCHFLAGS='-against path/to/carillon' compares with another build (15 min)
	go run ./jepsen-lite/benchcluster -binary $(BIN) -json jepsen-lite/out/bench-cluster.json $(BENCHFLAGS)

bench-far: build ## measure a node with 1 and 10 million far timers (10 min), and three with a backlog of 5 million; BENCHFLAGS=-h lists the options
	go run ./jepsen-lite/benchcluster far -binary $(BIN) -json jepsen-lite/out/bench-far.json $(BENCHFLAGS)

bench-sdks: build ## measure a worker of the Python and JavaScript SDKs beside Celery (1 min); needs Debian's redis-server, python3-celery and python3-redis
	PYTHONPATH=$(CURDIR)/client/python $(PYTHON) client/benchmark/run.py $(BIN)

bench-outbox: build ## measure the PostgreSQL outbox: rows a second, and the time from commit to scheduled (2 min)
	go test ./jepsen-lite/outbox -run '^$$' -bench . -benchtime 1x -binary $(abspath $(BIN)) $(OUTBOXFLAGS)

bench-compare: build ## the same loads on Carillon, NATS JetStream, PostgreSQL and Redis, also with timers of 1 KiB and on a slow disk (16 min)
	cd jepsen-lite/compare && go run . -binary ../../$(BIN) -json ../out/bench-compare.json $(BENCHFLAGS)

bench-page: ## put the results of the last bench-compare on the performance page, as tables and a chart
	go run ./jepsen-lite/benchcluster page -json jepsen-lite/out/bench-compare.json -write docs/reference/performance.md

model: ## compare a simulated cluster with a plain model, on random seeds FOR (30m) so long; MODELFLAGS are in docs/internals/fault-testing.md
	go test ./jepsen-lite/model -run TestClusterAgainstModel -count=1 -v -timeout 0 -for $(FOR) -seed 0 $(MODELFLAGS)

alerts: build ## break real clusters under Prometheus, and check which alerts fire; needs .ci/tools; ALERTFLAGS are in jepsen-lite/alerts/doc.go
	go build -o bin/clocked ./jepsen-lite/clocked
	go test ./jepsen-lite/alerts -count=1 -v -timeout 0 -parallel 6 -binary $(abspath $(BIN)) -clocked $(abspath bin/clocked) \
	  -prometheus $(abspath bin/tools/usr/bin/prometheus) $(ALERTFLAGS)

jepsen: build $(if $(filter upgrade,$(SCENARIO)),bin/carillon-previous) ## hit the leaders of a real three-process cluster KILLS (20) times and judge what clients saw; SCENARIO names some of docs/internals/fault-testing.md
	set -e; for s in $(SCENARIO); do go run ./jepsen-lite -binary $(BIN) -scenario $$s -kills $(KILLS); done

jepsen-all: build bin/carillon-first bin/carillon-previous ## every scenario, LANES (2) at a time, under 300 timers a second (25 min); those of disks that fill, hang or lose power only as root
	$(MAKE) -k -O -j$(LANES) $(addprefix scenario-,$(SCENARIOS) $(DRILLS) $(TRAPS))

scenario-%:
	go run ./jepsen-lite -binary $(BIN) -scenario $* -kills 8 -rate 300

# The first and the last release, for the scenarios old-binary and upgrade.
bin/carillon-first: RELEASE_COMMIT := 2de8481
bin/carillon-previous: RELEASE_COMMIT := e275664
bin/carillon-first bin/carillon-previous:
	dir=$$(mktemp -d) && git archive $(RELEASE_COMMIT) | tar -x -C $$dir && CGO_ENABLED=0 go build -C $$dir -trimpath -o $(abspath $@) ./cmd/carillon && rm -r $$dir

cluster: build ## start three server processes on loopback, stop them with Ctrl-C
	deploy/local-cluster.sh $(BIN)

image: ## build the container image carillon:dev from scratch
	deploy/build-image.sh

zones: ## embed the time zones of ZONEINFO (/usr/share/zoneinfo), a folder with compiled files of a newer IANA release
	go run ./shard/recur/zonegen.go -from $(ZONEINFO)

zones-age: ## fail if the embedded time zones are older than any pause between two IANA releases
	go run ./shard/recur/zonegen.go -check

roots: ## embed the newest certificate roots for https webhooks
	go get golang.org/x/crypto/x509roots/fallback@latest && go mod tidy

roots-age: ## fail if the embedded certificate roots are older than half a year
	go run ./deploy/roots -age

proto: ## generate the protobuf code, and the SDKs' tables and types
	cd proto/gen && go run .

clean: ## remove what was built
	rm -rf bin jepsen-lite/out
