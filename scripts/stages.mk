# The slower tests, which CONTRIBUTING.md describes.  The Makefile at the top includes this file.

FUZZTIME ?= 20s
VALUES ?= 5000
# The absolute path of the binary that the soak's nodes run.
SOAK_PROGRAM ?= $(CURDIR)/bin/pyro-cluster
SEED ?= 0
PROFILE ?= lan
# Runs a command as root of namespaces of its own, which needs no root.
NAMESPACE := unshare --map-root-user --mount

# The race detector needs a C compiler; nothing else does.  By default it waits a second at the end of
# each package.  "go test" discards debug information, and "make lint" runs vet.
RACE = GOGC=400 CGO_ENABLED=1 GORACE='atexit_sleep_ms=0 suppressions="$(CURDIR)/scripts/race-suppressions.txt"'
RACEFLAGS = $(TESTFLAGS) -race -gcflags=all=-dwarf=false -timeout 20m
# The race detector makes these ten times slower, and they have no goroutines.
UNRACED = ./internal/repocheck ./internal/loadtest/report
# The suites that kill and pause processes for minutes.
FAULTS = ./internal/e2e/chaos ./internal/e2e/agents
# The tools that build releases, measure and deploy have modules of their own, with large dependencies.
TOOLS = ./deploy/k8s/e2e/... ./internal/testutil/powercut/... ./loadtest/bench/... ./examples/spreadsheet/workbook/...
# These tools do one thing at a time, and need no race detector.
SERIAL_TOOLS = ./deploy/k8s ./internal/release/...

.PHONY: cc chromium
cc:
	@command -v "$$(go env CC | cut -d ' ' -f 1)" >/dev/null || scripts/need-packages.sh gcc libc6-dev
chromium:
	@command -v chromium >/dev/null || scripts/need-packages.sh chromium fonts-dejavu-core

##@ Slower tests: the stages of .ci/run and of "make before-release"

STAGES = test-conformance test-simulation test-race \
  test-long test-faults test-power test-stopping test-multiplex test-gray test-events test-security test-liveness test-proxy test-stalls released-guides test-old-data test-million \
  test-modes test-slow-path test-pythons test-applications test-postgres test-examples test-suites test-java test-page \
  test-localhost6 test-machines test-tools test-install test-deb lint-workflows cross test-macos test-windows

.PHONY: before-release
before-release: ## all that .ci/run leaves out, one stage after the other (STAGES='test-faults cross')
	@.ci/run --keep-going $(STAGES)

.PHONY: test-extras
test-extras: quick-setup ## the quick Go tests of the load tester, the agents, the examples, the code generator and the status under faults
	scripts/in-memory.sh env $(GO) test -short $(TESTFLAGS) -p 4 $$(go list ./... | grep -xF "$$(go list $(EXTRAS))")

.PHONY: test-race
test-race: cc venv ## the Go tests of "make test test-extras" and the quick end-to-end suites, with the race detector
	$(RACE) scripts/in-memory.sh go test -short $(RACEFLAGS) -p 4 \
	  $$(go list ./... | grep -vxF "$$(go list $(FAULTS) $(UNRACED) ./internal/e2e/releases ./internal/e2e/simulation)")

# What these test needs Linux, or a Python installation as Unix has it.
UNIX_ONLY = /internal/e2e/(agents|chaos|interop|pyro5examples|releases)$$
# The tutorial and most scripts need Unix.
PYTHON_FOR_WINDOWS = python/pyro_cluster python/hatch_build.py loadtest/internal/script/runner.py examples/guides scripts/quick_start.py

.PHONY: cross
cross: venv ## check that the program and the tests compile for macOS and Windows, and the types of the Python code there
	.venv/bin/mypy --platform darwin --cache-dir .cache/mypy-darwin
	.venv/bin/mypy --platform win32 --cache-dir .cache/mypy-win32 $(PYTHON_FOR_WINDOWS)
	GOOS=darwin $(GO) vet $$(go list ./... | grep -v /internal/e2e/chaos) # which mounts file systems
	GOOS=windows $(GO) vet $$(go list ./... | grep -vE '$(UNIX_ONLY)')
	GOOS=windows $(GO) build -o bin/cross/ ./cmd/pyro-cluster

.PHONY: test-windows
test-windows: build venv ## the README, the core of the Python package, Go's sockets and calls with Linux under Wine
	scripts/wine-setup.sh
	scripts/wine.sh $(PYTEST) --stacks-after=0 python/tests/windows

.PHONY: test-macos first-day-on-macos
test-macos: venv ## the demo, the README and the tutorial with a Mac's one address, 256 open files and Go code, Linux with iproute2 and lsof
	@command -v lsof >/dev/null || scripts/need-packages.sh lsof
	scripts/in-memory.sh $(PCLUSTER_PYTHON) scripts/like_macos.py make first-day-on-macos
first-day-on-macos: demo
	$(GO) test $(TESTFLAGS) ./internal/base/sys/spawn ./internal/base/sys/proctree
	$(PYTEST) --stacks-after=0 python/tests/guides/first_day_on_macos.py

# These tests move gigabytes, fill limits of the state machine or simulate many runs, which takes the race detector minutes.
LARGE_TESTS = ^Test(OverloadSparesRegistry|HistoryIsBounded|SessionsBounded|EventIDsAreBounded|CalibrateOutage|CalibrateHarmlessChanges|Calibrate(Recovery|Compare).*|Calibrate.*Mixes.*|RecoveryAmidSlowCalls|SearchWithFaultsStaysBelowCapacity)$$

.PHONY: test-long long-large long-unraced long-python
test-long: cc venv long-large long-python ## the tests that "make test" shortens or leaves out, at their full size
	$(RACE) scripts/test-long.sh Long $(RACEFLAGS) -skip '$(LARGE_TESTS)'
	GOGC=400 scripts/test-long.sh Samples $(TESTFLAGS) # "make test-race" has a tenth of them under the race detector
	$(GO) test $(TESTFLAGS) -run TestIdleConnections ./core # whose memory bound does not apply under the race detector
long-large: venv
	scripts/in-memory.sh env $(GO) test $(TESTFLAGS) -run '$(LARGE_TESTS)' ./cluster ./fsm ./loadtest ./internal/loadtest/report
long-unraced: venv
	GOGC=400 scripts/in-memory.sh scripts/test-long.sh Long $(TESTFLAGS) -timeout 20m -skip '$(LARGE_TESTS)'
long-python: build venv
	scripts/in-memory.sh $(PYTEST) -n 3 -m '$(PLAIN) and long'

.PHONY: test-conformance
test-conformance: build venv ## what every call can rely on, for each kind of server and client (CONFORMANCE='-run ... -v')
	scripts/in-memory.sh env $(GO) test $(TESTFLAGS) -tags conformance -timeout 20m ./internal/e2e/conformance $(CONFORMANCE)

.PHONY: test-stopping
test-stopping: ## every way to stop with every kind of server, with and without mTLS; test-conformance runs half of it
	$(MAKE) test-conformance CONFORMANCE='-conformance.full -run /rule3/^stop_by $(CONFORMANCE)'

.PHONY: test-multiplex
test-multiplex: ## the rows of test-conformance with an asyncio client that has multiplex=True
	$(MAKE) test-conformance CONFORMANCE='-conformance.multiplex -run TestConformance $(CONFORMANCE)'

.PHONY: test-gray
test-gray: venv ## how often each kind of client waits for a node that is half alive, Linux with iproute2 and strace
	@command -v strace >/dev/null || scripts/need-packages.sh strace
	scripts/in-memory.sh env $(GO) test $(TESTFLAGS) -run TestGrayFailures ./internal/e2e/simulation -simulate.gray
	scripts/in-memory.sh $(NAMESPACE) --net go test -tags conformance -count=1 -timeout 20m -run TestGrayFailures ./internal/e2e/conformance -conformance.machines

.PHONY: test-events
test-events: venv ## what each kind of event client loses and doubles in each situation, Linux with iproute2 (EVENTS='-run TestEvents/cut -v')
	@go list -tags conformance -deps -test ./internal/e2e/conformance ./cmd/pyro-cluster >/dev/null # Go cannot download modules in the namespace.
	scripts/in-memory.sh $(NAMESPACE) --net env $(GO) test -tags conformance -count=1 -timeout 20m -parallel 4 -run TestEvents ./internal/e2e/conformance -conformance.machines $(EVENTS)

# Runs a command in a new network with addresses that are not loopback, because nodes trust loopback more.
WITH_ADDRESSES = sh -ec 'ip link set lo up; for n in 1 2 3; do ip address add 192.0.2.$$n dev lo; done; exec "$$@"' -

.PHONY: test-security security-service
security-service:
	$(GO) build -o bin/security-service ./internal/e2e/security
test-security: build venv security-service ## each procedure of docs/operate/security.md while every kind of program runs, Linux with iproute2 (SECURITY='-k both')
	scripts/in-memory.sh $(NAMESPACE) --net $(WITH_ADDRESSES) \
	  $(PYTEST) -n 3 --stacks-after=0 python/tests/security $(SECURITY)

# Each test creates its own namespaces.  They mostly wait, so twelve run at a time.
.PHONY: test-liveness
test-liveness: build venv ## each component that watches a server, with each way in which a connection can fail, in simulated time
	scripts/in-memory.sh env $(GO) test $(TESTFLAGS) -timeout 20m -run TestLiveness ./internal/e2e/simulation -simulate.liveness
	$(PYTEST) -n 2 -m 'long or not long' python/tests/simulation/test_liveness.py

.PHONY: test-proxy
test-proxy: build venv ## servers behind HAProxy that are killed, frozen and stopped, and DNS that fails, Linux with iproute2 (PROXIES='-k freeze -rP')
	@PATH="$$PATH:/usr/sbin"; command -v haproxy >/dev/null && command -v dnsmasq >/dev/null || scripts/need-packages.sh haproxy dnsmasq-base
	$(GO) build -o bin/proxy-service ./internal/e2e/proxy
	scripts/in-memory.sh $(PYTEST) -n 12 --dist worksteal --stacks-after=0 python/tests/proxy/behind_haproxy.py $(PROXIES)

.PHONY: test-stalls
test-stalls: venv ## each kind of call and connection while a live server falls behind, three minutes (SEED=1 STALLS='-run /stock -v')
	scripts/in-memory.sh env $(GO) test $(TESTFLAGS) -timeout 20m ./internal/e2e/stalls -stalls.full -stalls.seed $(SEED) $(STALLS)

PYTHON_TESTS = $(WITHOUT_DEV_PACKAGES) --ignore python/tests/replicate

.PHONY: test-pythons test-python-lowest test-python-states
test-pythons: test-python-lowest test-python-states ## the Python package with its lowest dependencies, and with states that 0.10 writes under Python 3.10, needs the history of git
test-python-lowest: build
	@scripts/python.sh lowest
	scripts/in-memory.sh .cache/python-lowest/bin/python -m pytest -q -n 3 --dist worksteal -m '$(PLAIN)' $(PYTHON_TESTS)
test-python-states: venv
	@scripts/python.sh 0.10
	release=$$(scripts/release.sh 0.10) && \
	  $(PCLUSTER_PYTHON) python/tests/state/between_pythons.py .cache/python-0.10/bin/python "$$release/python"

.PHONY: test-modes
test-modes: build venv ## what a Python method and its caller observe, in every mode and with every client (MODES='-k mtls_replicated')
	ALL_MODES=1 scripts/in-memory.sh $(PYTEST) -n 3 python/tests/modes $(MODES)

.PHONY: test-slow-path
test-slow-path: build venv ## the tests of Python's proxies and its simulation again, without the fast paths
	scripts/in-memory.sh $(PYTEST) -m '$(PLAIN)' python/tests/client python/tests/simulation \
	  --slow-path --ignore python/tests/client/test_fast_path.py --ignore python/tests/client/test_replicated_paths.py

.PHONY: test-simulation
test-simulation: ## whole clusters in simulated time: random faults from fixed seeds, outages and handovers
	scripts/in-memory.sh env $(GO) test $(TESTFLAGS) -timeout 20m ./internal/e2e/simulation

.PHONY: test-load
test-load: build venv ## load tests in which servers and nodes are killed and paused: no call may be lost or run twice
	scripts/in-memory.sh bin/pyro-cluster loadtest run --scenario loadtest/scenarios/ci.yaml
	scripts/in-memory.sh bin/pyro-cluster loadtest run --python $(PCLUSTER_PYTHON) --scenario loadtest/scenarios/ci-python.yaml

.PHONY: test-faults faults-go faults-simulation faults-python
test-faults: faults-go faults-simulation faults-python ## nodes, servers and hosts of agents that are killed and paused, with the race detector
faults-go: build cc venv
	$(RACE) go test $(RACEFLAGS) $(FAULTS)
# The outages simulate a quarter of an hour, which is too long for the race detector.
faults-simulation: cc
	$(RACE) scripts/in-memory.sh go test $(RACEFLAGS) -skip '^TestOutages$$' ./internal/e2e/simulation
faults-python: build venv
	scripts/in-memory.sh $(PYTEST) -m faults

.PHONY: test-tools
test-tools: cc venv ## the release tools, the Kubernetes manifests and the benchmark programs
	$(RACE) go test $(RACEFLAGS) $(TOOLS)
	$(GO) test $(TESTFLAGS) -timeout 20m $(SERIAL_TOOLS)

.PHONY: test-install
test-install: venv ## the README's Python quick start in new venvs, installed from a wheel and from git
	$(PYTEST) -m install

.PHONY: test-stored-data test-old-data
test-stored-data: build venv ## what each release has stored opens whole: data directories, backups, states, jobs and typed calls
	scripts/in-memory.sh env $(GO) test $(TESTFLAGS) -timeout 20m ./internal/e2e/releases
	scripts/in-memory.sh $(PYTEST) -n 2 -m '$(PLAIN)' python/tests/releases
test-old-data: build venv ## builds every release, lets it store many kinds of Python state, and opens them, needs the history of git
	scripts/in-memory.sh $(PYTEST) -n 3 -m old_data python/tests/releases

.PHONY: test-last-release
test-last-release: ## "api" and "test-upgrade", if the clone has the history of git
	@if [ "$$(git rev-parse --is-shallow-repository)" = false ]; then \
	  $(MAKE) api test-upgrade; \
	else \
	  echo 'NOT TESTED: the programs of the last release, since this clone lacks the history'; \
	fi

.PHONY: released-guides
released-guides: build venv ## the guide programs and the tutorial of the last release, with today's package and nodes
	scripts/in-memory.sh $(PCLUSTER_PYTHON) python/tests/releases/run_guides.py

.PHONY: api api-go api-python
api: api-go api-python ## what breaks programs of the last release: its Go and Python APIs, examples, clients and servers
api-go:
	go test -tags api -count=1 -v -timeout 20m ./internal/e2e/api
api-python: build venv
	scripts/in-memory.sh $(PYTEST) -n 3 -m releases python/tests/releases

.PHONY: test-applications
test-applications: ## the applications of examples/README.md, while parts of them are killed, seven minutes
	@set -e; for run in examples/*/run.sh; do echo "== $$run"; scripts/in-memory.sh $$run; done
	scripts/in-memory.sh examples/system/run.sh --scenario outages.yaml
	scripts/in-memory.sh examples/system/run.sh --scenario rollout.yaml

.PHONY: test-postgres
test-postgres: build venv ## examples/postgres while its servers and database are killed, needs PostgreSQL and PgBouncer
	@scripts/postgres.sh >/dev/null
	$(PYTEST) -m postgres python/tests/postgres

.PHONY: test-examples
test-examples: build venv ## Pyro5's own examples with our name server, with servers in Go, and through a router, four minutes (EXAMPLES='-run banks')
	@go build -o bin/pyro5/ ./examples/pyro5/...
	@go build -o bin/pyro5examples ./internal/e2e/pyro5examples
	scripts/in-memory.sh bin/pyro5examples -python $(PCLUSTER_PYTHON) $(EXAMPLES)
	scripts/in-memory.sh bin/pyro5examples -python $(PCLUSTER_PYTHON) -route $(EXAMPLES)

.PHONY: test-java
test-java: ## a Java program with Pyrolite, needs JDK 25 and Maven 3.10
	@scripts/java.sh
	scripts/in-memory.sh go test -tags java -count=1 -timeout 5m ./internal/e2e/pyrolite

.PHONY: test-page
test-page: venv chromium ## the web UI in Chromium, Linux with user namespaces
	scripts/in-memory.sh go test -tags browser -count=1 -timeout 15m ./internal/e2e/browser

.PHONY: test-million
test-million: ## a node loads a million names, is killed, and lists them in bounded memory, Linux
	go test -tags million -count=1 -timeout 5m -v -run TestMillionNames ./internal/e2e/chaos

.PHONY: test-upgrade
test-upgrade: ## a cluster of the last release is upgraded while clients write, needs the history of git
	scripts/in-memory.sh go test -tags upgrade -count=1 -timeout 20m -v -run TestUpgrade ./internal/e2e/chaos

.PHONY: test-machines
test-machines: venv ## what happens between machines with addresses and hosts files of their own, Linux with iproute2 and nftables
	@command -v nft >/dev/null || scripts/need-packages.sh nftables
	$(NAMESPACE) --net go test -tags machines -count=1 -timeout 5m ./internal/e2e/machines

.PHONY: test-localhost6
test-localhost6: venv ## Python and Go programs together, where localhost is ::1 first, Linux
	scripts/in-memory.sh scripts/localhost6.sh go test -count=1 ./internal/e2e/interop ./internal/loadtest/servant

.PHONY: test-deb
test-deb: ## packages that are installed, crashed, upgraded and removed on a second Debian with systemd, as root on Debian
	@command -v rpm >/dev/null || scripts/need-packages.sh rpm
	go test -tags debian -count=1 -timeout 10m ./internal/release/mkpackages

.PHONY: test-helm
test-helm: ## the Helm charts, and the nodes' against the manifests, with Helm, which it installs if it is missing
	@scripts/helm.sh
	PATH="$$PATH:$(CURDIR)/.cache/helm/bin" go test -tags helm -count=1 -run TestChart ./deploy/k8s

.PHONY: test-alerts
test-alerts: ## the alert rules, with promtool, which it installs if it is missing
	scripts/promtool.sh test rules deploy/prometheus/alerts_test.yaml

# Go cannot download modules from within a network namespace, so this does it before.
.PHONY: chaos-modules
chaos-modules:
	@go list -deps -test ./internal/e2e/chaos ./internal/testutil/powercut >/dev/null

.PHONY: test-power
test-power: cc chaos-modules ## machines whose network and power fail, or whose disk is full or hangs, Linux with iproute2 and FUSE
	$(RACE) $(NAMESPACE) --net go test $(RACEFLAGS) -run TestRandomFaults ./internal/e2e/chaos -chaos.machines
	$(NAMESPACE) --net go test -count=1 -timeout 20m -run 'TestPowerCut|TestFullDisk|TestLeadersDisk' ./internal/e2e/chaos -chaos.machines

.PHONY: test-suites
test-suites: venv ## the test suites of Pyro5 and Pyro4 against a node, a Go server and pc.Server
	@scripts/suites.sh
	scripts/in-memory.sh go test -tags packages -count=1 -timeout 10m -run TestSuites ./internal/e2e/packages

##@ Long runs, which are no stages

# One core is fastest, since simulated time advances only when all goroutines wait.  Start several for more.
.PHONY: simulate
simulate: ## whole clusters under random faults in simulated time, a failure is kept in bin/simulate (DURATION=30m; SEED=n repeats the faults)
	@$(GO) test -vet=off -c -o bin/simulation ./internal/e2e/simulation
	@GOMAXPROCS=1 GOGC=400 scripts/in-memory.sh bin/simulation -test.run Simulation -simulate.duration $(or $(DURATION),30m) -simulate.seed $(SEED)

.PHONY: simulate-bugs
simulate-bugs: ## put fixed bugs back, one at a time: the simulation must find each within two minutes (BUGS=late-snapshot)
	@SEED=$(SEED) scripts/in-memory.sh scripts/simulate-bugs.sh $(BUGS)

.PHONY: chaos
chaos: chaos-modules ## random faults on real processes and their network until a promise breaks, what the nodes print is in bin/chaos (DURATION=30m; SEED=n repeats a run; PROFILE=wan on a busy machine), Linux with iproute2 and FUSE
	@mkdir -p bin/chaos
	$(NAMESPACE) --net go test -count 1 -v -timeout 0 -run TestRandomFaults -artifacts -outputdir $(CURDIR)/bin/chaos ./internal/e2e/chaos \
	  -chaos.machines -chaos.duration $(or $(DURATION),30m) -chaos.seed $(SEED) -chaos.profile $(PROFILE)

# The namespace of processes ends all programs of the soak with it.  Its data is on a real disk.
.PHONY: soak
soak: build venv-test security-service ## a year of deployments and faults in each hour: nothing is lost or grows, Linux with iproute2 (DURATION=1h)
	$(GO) build -o bin/soak-callers ./internal/e2e/soak
	@rm -rf bin/soak && mkdir bin/soak
	cd bin/soak && PCLUSTER_PROGRAM='$(SOAK_PROGRAM)' PYTHONPATH='$(CURDIR)/python/tests/helpers' \
	  $(NAMESPACE) --net --pid --kill-child --mount-proc $(WITH_ADDRESSES) \
	  $(PCLUSTER_PYTHON) -u ../../python/tests/soak/soak.py --duration $(or $(DURATION),1h) --seed $(SEED)

.PHONY: test-agents
test-agents: ## a thousand agents hop between five hosts that are killed and paused, a minute
	go test -count=1 -timeout 10m -v -run TestAgentsSurvive ./internal/e2e/agents -agents.count 1000

.PHONY: test-packages
test-packages: ## jobs of osBrain, gensim, HpBandSter, PyroLab and PyUtilib (Pyomo), which it installs (600 MB), with a node as name server
	@scripts/packages.sh
	go test -tags packages -count=1 -timeout 10m -run TestPackages ./internal/e2e/packages

RELEASED_IMAGE ?= localhost/pyro-cluster:released

.PHONY: test-kube go-bank-image
go-bank-image:
	GOOS=linux GOARCH=$(ARCH) $(GO) build -o bin/go-bank/server ./deploy/k8s/e2e/gobank
	$(ENGINE) build -t localhost/go-bank:1 -f examples/greeter/server/Containerfile bin/go-bank
	$(ENGINE) save localhost/go-bank:1 >bin/go-bank.tar
test-kube: image example-images go-bank-image ## the end-to-end test on the Kubernetes of KUBECONFIG, see deploy/k8s/e2e/main.go (STORY='-out story', IMAGE_LOAD=...)
	@go build -o bin/story ./deploy/k8s/e2e
	@scripts/helm.sh
	@scripts/released-chart.sh bin/released '$(RELEASED_IMAGE)' '$(ARCH)'
	PATH="$$PATH:$(CURDIR)/.cache/helm/bin" bin/story -archive '$(IMAGE_ARCHIVE)' -image '$(IMAGE)' -released-image '$(RELEASED_IMAGE)' \
	  -bank-archive bin/bank.tar -bank-archive bin/readme-bank.tar -bank-archive bin/stock-bank.tar -bank-archive bin/go-bank.tar $(STORY)

COMPOSE ?= podman-compose

.PHONY: test-compose
test-compose: image example-images ## deploy/compose with new volumes (ENGINE=docker COMPOSE='docker compose')
	$(ENGINE) load -i '$(IMAGE_ARCHIVE)'
	scripts/test-compose.sh $(COMPOSE)

.PHONY: fuzz
fuzz: venv ## every fuzz target for a while (FUZZTIME=20s), random values to and from stock Pyro5 (VALUES=5000)
	go test -count 1 -v -run TestValues ./internal/e2e/interop -values.seed $$(date +%s) -values.count $(VALUES)
	@set -e; for package in $$(go list work); do \
	  for target in $$(go test -list '^Fuzz' $$package | grep '^Fuzz' || true); do \
	    echo "$$package $$target"; go test -run '^$$' -fuzz "^$$target\$$" -fuzztime $(FUZZTIME) $$package; \
	  done; \
	done
