# The targets that build what users install.  The Makefile at the top includes this file.

##@ Packages and images

WHEELS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64

.PHONY: wheels
wheels: venv ## the Python package with the binary inside, as bin/*.whl (WHEELS=linux/amd64)
	@rm -f bin/*.whl
	@set -e; for platform in $(WHEELS); do \
	  GOOS=$${platform%/*} GOARCH=$${platform#*/} .venv/bin/python -m build --wheel --outdir bin; \
	done

PACKAGES_ARCH ?= amd64,arm64

.PHONY: packages
packages: ## packages for Debian and Red Hat, as bin/*.deb and bin/*.rpm (PACKAGES_ARCH=amd64)
	@go build -o bin/mkpackages ./internal/release/mkpackages
	@rm -f bin/*.deb bin/*.rpm
	@SOURCE_DATE_EPOCH=$(COMMITTED) bin/mkpackages -version '$(VERSION)' -arch '$(PACKAGES_ARCH)'

# The time of the latest commit stands for the time of all that is made from it.
COMMITTED = $${SOURCE_DATE_EPOCH:-$$(git log -1 --format=%ct 2>/dev/null)}

# The image has the name in deploy/k8s, unless told otherwise.
ARCH ?= amd64
IMAGE ?= localhost/pyro-cluster:devel
IMAGE_ARCHIVE ?= bin/pyro-cluster-linux-$(ARCH).tar

.PHONY: image
image: ## container image as an archive, made without an engine (IMAGE=name:tag, ARCH=amd64, IMAGE_ARCHIVE=file)
	@go build -o bin/mkimage ./internal/release/mkimage
	@SOURCE_DATE_EPOCH=$(COMMITTED) bin/mkimage -o '$(IMAGE_ARCHIVE)' -name '$(IMAGE)' -arch '$(ARCH)' -version '$(VERSION)'

.PHONY: push
push: ## push the image for amd64 and arm64 to a registry, made without an engine (IMAGE=registry.example.org/pyro-cluster:v1)
	@SOURCE_DATE_EPOCH=$(COMMITTED) go run ./internal/release/mkimage -push -name '$(IMAGE)' -version '$(VERSION)'

.PHONY: chart
chart: ## the Helm charts, as bin/pyro-cluster-VERSION.tgz and bin/pyro-cluster-server-VERSION.tgz
	@go run ./internal/release/mkchart -version '$(VERSION)'

IMAGE_REPOSITORY ?= localhost/pyro-cluster
# The Makefile's default for VERSION is that of the source, which is no release.
GIVEN_VERSION = $(if $(filter file,$(origin VERSION)),,$(VERSION))

.PHONY: dist
dist: venv ## a release in bin/dist/VERSION: wheels, archives, packages, images, charts and checksums (VERSION=1.2.3)
	@.venv/bin/python scripts/dist.py --version='$(GIVEN_VERSION)' --arch='$(PACKAGES_ARCH)' --repository='$(IMAGE_REPOSITORY)'

ENGINE ?= podman
PYTHON_IMAGE ?= python:3.15-slim

.PHONY: example-images
example-images: ## images of examples/kubernetes and of the README's bank, also as bin/*bank.tar (ENGINE=podman)
	$(MAKE) wheels WHEELS=linux/$(ARCH)
	$(ENGINE) build -t localhost/bank:1 --build-arg PYTHON_IMAGE=$(PYTHON_IMAGE) --build-context wheels=bin -f examples/kubernetes/bank/Containerfile examples/kubernetes/bank
	$(ENGINE) build -t localhost/readme-bank:1 --build-arg PYTHON_IMAGE=$(PYTHON_IMAGE) --build-context wheels=bin -f examples/kubernetes/bank/Containerfile examples/python
	$(ENGINE) build -t localhost/stock-bank:1 --build-arg PYTHON_IMAGE=$(PYTHON_IMAGE) -f examples/kubernetes/sidecar/Containerfile examples/replicated
	$(ENGINE) save localhost/bank:1 >bin/bank.tar
	$(ENGINE) save localhost/readme-bank:1 >bin/readme-bank.tar
	$(ENGINE) save localhost/stock-bank:1 >bin/stock-bank.tar

##@ Checks of releases and workflows

.PHONY: test-dist
test-dist: venv ## "make dist" for one platform: versions, checksums and the README's quick start; test-install includes it
	$(PYTEST) -m install python/tests/package/test_install.py::TestDist

.PHONY: lint-workflows
lint-workflows: ## the workflows in .github, with actionlint, which it installs if it is missing
	@scripts/conda-tool.sh actionlint
	PATH="$$PATH:$(CURDIR)/.cache/actionlint/bin" actionlint

# govulncheck is not in internal/tools, where its requirements could raise those of the workspace.
.PHONY: vulncheck
vulncheck: ## known vulnerabilities in the Go code that the product calls, asks vuln.go.dev (VULNCHECK='-show verbose')
	go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 $(VULNCHECK) ./...
