# `make` alone shows what there is.
SHELL := /bin/sh
# Tests and the demo find the Python with stock Pyro5 here.
export PCLUSTER_PYTHON ?= $(CURDIR)/.venv/bin/python
# Many container images set this.  Each of the many Python programs that tests start would then compile its imports again.
unexport PYTHONDONTWRITEBYTECODE
# Go compiles every package again for each combination of settings.  So all targets use those of the
# released program, and only the race detector needs a second compilation.
export CGO_ENABLED := 0
export GOFLAGS := -trimpath $(filter-out -trimpath,$(shell go env GOFLAGS 2>/dev/null))
# The compiler is faster with fewer garbage collections.  Tests get the default back.
GO = GOGC=400 go
TESTFLAGS = -exec 'env GOGC=100 CGO_ENABLED=0' -vet=off -count=1

VERSION ?= $(shell sed -n 's/^const Product = "\(.*\)"/\1/p' internal/base/protocol/versions/product.go)
BENCHTIME ?= 1s
# Makes two targets at once.  Tests never run that way, because many depend on real time.
SIDE_BY_SIDE = $(MAKE) --no-print-directory -j 2
# The pattern "work" below stands for the packages of all modules in go.work, "./..." for those of the module here.

##@ Start

COMMON_TARGETS = demo build test format lint docs-serve wheels image clean help-all

.PHONY: help help-all
help: ## show the common targets
	@for target in $(COMMON_TARGETS); do \
	  awk -F ':.*## ' -v target=$$target '$$1 == target {printf "  make %-11s %s\n", $$1, $$2}' $(MAKEFILE_LIST); \
	done
help-all: ## show all targets: slower tests, benchmarks and releases too
	@awk -F ':.*## ' '/^##@ / {printf "\n%s\n", substr($$0, 5)} /^[a-z0-9-]+:.*## / {printf "  make %-17s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

.PHONY: demo
demo: ## clients keep calling while a server and the leader are killed
	@$(SIDE_BY_SIDE) build venv-run
	$(GO) build -ldflags -w -o bin/demo ./examples/demo
	bin/demo -program bin/pyro-cluster -python $(PCLUSTER_PYTHON)

.PHONY: build
build: ## the binary, as bin/pyro-cluster
	$(GO) build -ldflags '-X main.version=$(VERSION)' -o bin/pyro-cluster ./cmd/pyro-cluster

PYTEST = $(PCLUSTER_PYTHON) -m pytest -q
# pyproject.toml explains the markers.  The plain tests need neither faults nor anything that is not in .venv.
PLAIN = not faults and not install and not releases and not old_data and not postgres
# These files have no plain test, and pytest cannot even import them without python/requirements-dev.txt.
WITHOUT_DEV_PACKAGES = --ignore python/tests/releases/test_signatures.py --ignore python/tests/postgres
# The gate tests these in a stage of their own, which keeps "make test" quick.
EXTRAS = ./loadtest/... ./agents/... ./examples/... ./internal/cli/gen/... ./internal/node/monitor/truth

.PHONY: test quick-setup quick-go quick-python
test: quick-go quick-python ## unit tests, clusters in one process, and the Python package with real nodes and stock Pyro5
	@[ "$$(uname)" = Linux ] || scripts/linux-tests.sh
	@echo 'Passed.  CONTRIBUTING.md says which of the slower tests a change needs.'
quick-setup:
	@$(SIDE_BY_SIDE) build venv-test
quick-go: quick-setup
	scripts/in-memory.sh env $(GO) test -short $(TESTFLAGS) -p 4 $$(go list ./... | grep -v /internal/e2e | grep -vxF "$$(go list $(EXTRAS))")
# These tests often wait for a server, so it takes four workers to keep two cores busy.  test-stored-data has the ignored ones.
quick-python: quick-setup
	scripts/in-memory.sh $(PYTEST) -n 4 --dist worksteal -m '$(PLAIN) and not long' $(WITHOUT_DEV_PACKAGES) --ignore python/tests/releases

SOURCE_DIRS = $(filter-out bin/,$(wildcard */))

.PHONY: format check-format
format: venv ## format the Go and Python code
	@gofmt -l -w $(SOURCE_DIRS)
	scripts/ruff.sh format --no-cache
check-format: venv
	@files=$$(gofmt -l $(SOURCE_DIRS)) && [ -z "$$files" ] || { echo "run make format for: $$files"; exit 1; }
	scripts/ruff.sh format --no-cache --check

# Tests that need more than Go and Python are behind these build tags.
TEST_TAGS = api,browser,conformance,debian,helm,java,machines,million,packages,shots,upgrade

.PHONY: lint
lint: check-format ## formatting, vet, staticcheck; ruff, mypy
	$(GO) vet -tags $(TEST_TAGS) work
	go tool staticcheck -tags $(TEST_TAGS) work
	scripts/ruff.sh check --no-cache
	.venv/bin/mypy

.PHONY: coverage
coverage: build venv ## how much of each Go package and Python file the quick tests run, with pages in bin/coverage
	scripts/in-memory.sh scripts/coverage.sh -n 3 -m '$(PLAIN)'

.PHONY: venv venv-run venv-test
venv: ## install all Python packages that the targets need into .venv
	@scripts/venv.sh dev
venv-run venv-test: venv-%:
	@scripts/venv.sh $*

.PHONY: docs docs-serve
docs: ## the manual as a site with search and the Python reference, in bin/site; a broken link is an error
	scripts/mkdocs.sh build
docs-serve: ## the manual as a site at http://localhost:8000/, rebuilt when a page changes
	scripts/mkdocs.sh serve --no-strict

.PHONY: clean
clean: ## remove what the other targets made
	rm -rf bin .venv .cache

##@ Benchmarks

.PHONY: bench
bench: ## all benchmarks (BENCHTIME=1s), then bench-rpc: calls against raw TCP, net/rpc and grpc-go (BENCHRPC='-rounds 5', see -h)
	go test -run '^$$' -bench . -benchmem -benchtime $(BENCHTIME) work
	$(MAKE) bench-rpc

.PHONY: bench-rpc
bench-rpc:
	go build -o bin/bench ./loadtest/bench
	bin/bench $(BENCHRPC)

.PHONY: bench-models
bench-models: build venv ## the CPU time of models in typed calls, against pydantic's own JSON
	PCLUSTER_PROGRAM=$$PWD/bin/pyro-cluster .venv/bin/python python/bench/models.py

.PHONY: bench-peers
bench-peers: build venv ## the tables of docs/reference/performance.md, beside gRPC, Ice, etcd, NATS, PostgreSQL and Restate, which it installs (PEERS=faults for calls under failure; PEERS=-h)
	scripts/bench-peers.sh $(PEERS)

##@ Generated files

.PHONY: chart-alerts
chart-alerts: ## copy the alerts into the nodes' chart
	cp deploy/prometheus/alerts.yaml deploy/k8s/chart/files/

.PHONY: pin-release
pin-release: venv ## make a commit a release: record what it stores, and begin the next version (RELEASE=0.7 COMMIT=HEAD)
	@$(PCLUSTER_PYTHON) scripts/pin_release.py $(RELEASE) $(COMMIT)

.PHONY: screenshots
screenshots: venv chromium ## of the web UI, for docs/operate/monitoring.md, five minutes
	go test -tags browser,shots -count=1 -run TestShots ./internal/e2e/browser

include scripts/stages.mk
include internal/release/dist.mk
