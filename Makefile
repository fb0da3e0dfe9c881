# Tasks for development and CI. `make` lists them.
# They need Python 3.14 or newer and git, and install everything else into .venv and .uv.
# Prefer the version in .python-version, for which every dependency has a wheel.
PYTHON ?= $(firstword $(shell command -v python$$(cat .python-version)) python3)
export UV := $(shell command -v uv 2>/dev/null || echo $(CURDIR)/.uv/bin/uv)
BIN := .venv/bin
export UV_LINK_MODE ?= copy
# Trust the system's CA certificates, which can include that of a company's proxy.
export UV_SYSTEM_CERTS ?= 1
# Without bytecode, each process that a test starts would compile the changed modules again.
unexport PYTHONDONTWRITEBYTECODE
WORKERS ?= auto
PYTEST_OPTIONS = -q --numprocesses=$(WORKERS) --dist=worksteal
PYTEST = $(BIN)/pytest $(PYTEST_OPTIONS)
SUITES := tests/integration tests/contract tests/unit
DIST := dist
IMAGE ?= foretell
BUILDER ?= $(firstword $(shell command -v docker || command -v podman) buildah)
.DEFAULT_GOAL := help
.PHONY: help setup demo demo-server demo-operator test test-slow test-all test-package snapshots coverage test-python check format lint types imports docs docs-site reference real-tools test-real test-aws check-providers bench chaos fuzz version dist image lock pin-tools clean

help: ## list the commands
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | awk -F ':.*## ' '{printf "  make %-16s %s\n", $$1, $$2}'

$(CURDIR)/.uv/bin/uv:
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 14) and "Python 3.14 or newer is needed: make PYTHON=PATH")'
	$(PYTHON) -m venv .uv
	.uv/bin/pip install --quiet --disable-pip-version-check 'uv==0.14.1'

.venv/.installed: requirements.lock pyproject.toml | $(filter $(CURDIR)/.uv/bin/uv,$(UV))
	@test -x $(BIN)/python || $(UV) venv --quiet --python $(PYTHON) .venv
	$(UV) pip sync --quiet --compile-bytecode --require-hashes --python $(BIN)/python requirements.lock
	$(UV) pip install --quiet --no-deps --python $(BIN)/python --editable .
	$(BIN)/python -m compileall -q src
	@touch $@

setup: .venv/.installed ## install the locked environment into .venv

demo: setup ## plan one change for nine clusters and a Terraform stack
	$(BIN)/foretell demo

demo-server: setup ## plan the RFCs' examples on a server, with fake Argo CD, HCP Terraform and GitHub
	$(BIN)/python -m tests.demo

demo-operator: setup ## approve a TerraformPlan with kubectl, on a real API server
	$(BIN)/python -m tests.real.operator_demo

test: setup ## run the fast tests, before each commit
	$(PYTEST) -m "not slow" $(SUITES)

test-slow: setup ## run the tests that `make test` leaves out, except those with real tools
	$(PYTEST) -m slow tests/e2e $(SUITES)

test-all: test test-slow test-real ## run the fast, slow and real-tool tests

snapshots: setup ## update the snapshots in tests/golden, and add new names to stored_names.txt
	FORETELL_WRITE_GOLDEN=1 $(PYTEST) -m "not slow" \
		$$(grep -rl --include='test_*.py' assert_golden $(SUITES))

coverage: TESTS = tests/e2e $(SUITES) tests/real
coverage: setup ## report the branch coverage of all tests, or of some: TESTS=tests/unit
	rm -rf build/coverage
	$(BIN)/coverage run -m pytest $(PYTEST_OPTIONS) --install-tools $(TESTS)
	$(BIN)/coverage combine -q
	$(BIN)/coverage json -q -o - | $(BIN)/python tools/coverage_by_package.py
	$(BIN)/coverage html --directory=build/coverage/html

# Regular expressions, pickles and asyncio differ between versions of Python.
test-python: setup ## run a short selection of tests with another Python: PYTHON=python3.15
	$(UV) venv --quiet --clear --python $(PYTHON) .venv/other
	$(UV) pip sync --quiet --require-hashes --python .venv/other/bin/python requirements.lock
	$(UV) pip install --quiet --no-deps --python .venv/other/bin/python --editable .
	.venv/other/bin/pytest -q -n 2 tests/unit/secrets tests/unit/kubernetes/test_variables.py \
		tests/unit/forges/test_github_auth.py tests/integration/system/test_sandbox.py

check: format lint types imports docs docs-site ## check format, lint, types, imports and docs

format: setup
	$(BIN)/ruff format --check src tests bench tools

lint: setup
	$(BIN)/ruff check src tests bench tools

types: setup
	$(BIN)/mypy

imports: setup
	$(BIN)/lint-imports

docs: setup
	$(BIN)/pytest -q tests/docs

# The site's tools have their own environment, so they can't hold back Foretell's dependencies.
.venv/docs/.installed: tools/docs/requirements.lock | .venv/.installed
	$(UV) venv --quiet --allow-existing --python $(PYTHON) .venv/docs
	$(UV) pip sync --quiet --require-hashes --python .venv/docs/bin/python $<
	@touch $@

docs-site: .venv/docs/.installed ## build the docs into site/, and fail for a broken link
	NO_MKDOCS_2_WARNING=1 .venv/docs/bin/mkdocs build --strict

reference: setup ## generate the reference pages and the OpenAPI description from the code
	$(BIN)/python tools/docs/reference.py
	$(BIN)/python -m foretell.server.api > docs/reference/openapi.json

real-tools: setup ## download or build the tools for test-real
	$(BIN)/python tests/support/tools/build.py

PACKAGES := $(sort $(patsubst src/foretell/%/__init__.py,%,$(wildcard src/foretell/*/__init__.py)))
test-package: setup ## run all tests of one package, and install their tools: PACKAGE=terraform
	$(if $(filter $(PACKAGE),$(PACKAGES)),,$(error set PACKAGE to one of: $(PACKAGES)))
	$(PYTEST) --install-tools tests/unit/test_doctests.py tests/unit/test_patterns.py \
		-k 'not test_patterns.py or foretell.$(PACKAGE)' \
		$(wildcard $(addsuffix /$(PACKAGE),$(SUITES) tests/real))

test-real: real-tools ## test against real tools, such as Helm and Argo CD
	$(PYTEST) tests/real

test-aws: setup ## take a pull request through Gitea to moto, with the real AWS provider
	$(UV) venv --quiet --allow-existing --python $(PYTHON) .venv/moto
	$(UV) pip install --quiet --python .venv/moto/bin/python 'moto[server]==5.2.7'
	$(BIN)/python tests/support/tools/build.py gitea tofu
	$(BIN)/pytest -q tests/real/aws/scenario.py

check-providers: setup ## check the tables of Terraform findings against the real providers' schemas
	$(BIN)/pytest -q tests/real/aws/schemas.py

bench: setup ## run the benchmarks and print ratios
	$(BIN)/python -m bench

fix: setup ## format the code and fix what the linter can
	$(BIN)/ruff format src tests bench tools
	$(BIN)/ruff check --fix src tests bench tools

chaos: setup ## kill servers, workers and connections, and check that nothing is lost
	$(BIN)/python tests/support/tools/build.py helm4 opa
	$(BIN)/python -m tests.chaos
	$(BIN)/python -m tests.partition

fuzz: setup ## send random requests to the whole API, and try new examples in the property tests
	$(PYTEST) -m hypothesis --hypothesis-profile=fuzz tests/unit tests/integration/server/test_event_order.py
	FLEET_SEEDS=$$(date +%s)000:500 TEST_FLEETS=30 HISTORY_SEEDS=$$(date +%s)000:10 CRD_SEED=$$(date +%s) \
		$(PYTEST) --install-tools --hypothesis-profile=fuzz \
		tests/real/discovery/test_generated_fleets.py tests/real/*/test_*_property.py \
		tests/real/kubernetes/findings/test_*_property.py
	OPTION_SEEDS=$$(date +%s)000:20 $(PYTEST) --install-tools -k generated tests/real/kubernetes
	$(BIN)/python -m tests.fuzz

version: setup ## copy the version from pyproject.toml to the chart and the OpenAPI description
	sed -i.old -E "s/^(version|appVersion): .*/\1: $$($(UV) version --short)/" charts/foretell/Chart.yaml
	@rm charts/foretell/Chart.yaml.old
	$(BIN)/python -m foretell.server.api > docs/reference/openapi.json

dist: setup ## build the source archive, and the wheel from it, into dist/
	$(UV) build --out-dir $(DIST)

image: ## build the container image: IMAGE=NAME:TAG PLATFORM=linux/arm64
	$(BUILDER) build --file Containerfile --tag $(IMAGE) $(PLATFORM:%=--platform %) $(BUILD_OPTIONS) .

lock: setup ## update the versions in requirements.lock
	$(UV) pip compile --quiet pyproject.toml --extra dev --universal --generate-hashes --no-header --no-annotate --upgrade -o requirements.lock
	$(UV) pip compile --quiet --group docs --universal --generate-hashes --no-header --no-annotate --upgrade -o tools/docs/requirements.lock

pin-tools: setup ## write the checksums for the versions in tools.json
	$(BIN)/python tools/pin_tools.py src/foretell/system/tools.json tests/support/tools/tools.json \
		tests/real/aws/providers.json

clean: ## remove the environment and caches
	rm -rf .venv .uv .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache .schemathesis build dist site
