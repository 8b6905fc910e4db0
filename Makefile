# Needs: Python 3.11 to 3.14 with headers and venv, a C compiler, make. Everything else comes into .venv.

PYTHON ?= python3
VENV := $(CURDIR)/.venv
PY := $(VENV)/bin/python
STAMPS := $(VENV)/stamps
TRACED := build/traced
SANITIZED := build/sanitized

SOURCES := $(shell find eraft -name '*.pyx' -o -name '*.pxd' -o -name '*.h')
SOURCES += $(wildcard $(SOURCES:.pxd=.py)) setup.py

.PHONY: help build demo check test test-ci test-system test-timed test-clients test-containers release-check generate sim swarm soak mutations spec chaos sanitized sanitize fuzz coverage profile bench bench-counts bench-traffic bench-redis bench-peers bench-memory bench-move bench-scale lint format docs dist clean

help:
	@echo "make build        make .venv with eraft, its compiled modules and the development tools"
	@echo "make demo         start a cluster of 3 processes, kill and restart nodes, check every step"
	@echo "make check        run ruff and the quick tests, which start no processes; a minute or two"
	@echo "make test         run the main test suite; about 10 minutes (ARGS='-k name' for a part, '-n 0' for one process)"
	@echo "make test-ci      run the longer tests that CI adds"
	@echo "make test-system  run the longest tests, and those with deployments, browsers and small disks"
	@echo "make test-timed   run the tests that read a real clock; needs an idle machine"
	@echo "make test-clients run the tests that download client libraries and packages, with npm, go and pip"
	@echo "make test-containers build the image, and run the Compose file and the Helm chart with it; needs root"
	@echo "make release-check run the checks that CI leaves out; long, needs root (STEPS='clients lowest', FRESH=1, STATUS=1)"
	@echo "make chaos        test real processes under real faults, and measure; long, needs root (ARGS='run --seconds 60')"
	@echo "make sim          simulate SEEDS=1000 clusters with random faults, on all cores (FIRST=1)"
	@echo "make swarm        simulate crowds of clients against small limits, for SEEDS=100 (FIRST=1)"
	@echo "make soak         simulate new seeds for MINUTES=60, and keep those that fail"
	@echo "make mutations    check that the simulator finds planted bugs; long (ARGS=--list shows them)"
	@echo "make spec         check the protocols of moves, the relay and tickets with SPIN; minutes (ARGS=--quick)"
	@echo "make sanitize     run tests, SEEDS=10 simulations and real clusters under ASan and UBSan"
	@echo "make fuzz         fuzz all commands, and the compiled parsers, for MINUTES=60 (ARGS='--only resp')"
	@echo "make coverage     measure line coverage of .py and .pyx: $(TRACED)/htmlcov and a total"
	@echo "make profile      show where the processor time of a command goes, by node and part"
	@echo "make bench        compare compiled and pure Python, per hot path"
	@echo "make bench-counts count a node's instructions for an operation; needs valgrind (ARGS='--loads list --top 20')"
	@echo "make bench-traffic record the traffic of the job libraries again, which bench-counts replays"
	@echo "make bench-redis  compare eraft with Redis; long (ARGS='--only mixed --short' takes 10 minutes)"
	@echo "make bench-peers  compare eraft with etcd, Valkey, Kvrocks and others that are installed"
	@echo "make bench-memory measure CPU and memory of idle nodes, and memory over 10 minutes of load"
	@echo "make bench-move   move 1 GiB between groups under load (ARGS=--quick for less)"
	@echo "make bench-scale  measure what operations cost at one and at ten times the size (ARGS=--quick for less)"
	@echo "make lint         run ruff, mypy and cython-lint"
	@echo "make format       fix and format the code with ruff"
	@echo "make generate     write the generated pages of the manual, and the records of unreleased names and entries"
	@echo "make docs         build the manual as a site in build/site/html, and check its links"
	@echo "make dist         make an sdist, and from that a manylinux wheel, in dist/"
	@echo "make clean        remove everything that was built, .venv too"

# With ERAFT_IMPL=python nothing is compiled, and tests of compiled modules are skipped.
build: $(STAMPS)/$(if $(filter python,$(ERAFT_IMPL)),installed,compiled)

$(STAMPS)/tools: requirements-dev.lock
	@$(PYTHON) -c 'import sys; sys.exit("make: $(PYTHON) is " + sys.version.split()[0] + ", eraft needs 3.11 to 3.14 (set PYTHON=...)" if not (3, 11) <= sys.version_info < (3, 15) else 0)'
	@echo "make: installing what eraft and its tools need into $(VENV); this can take minutes"
	$(PY) -m pip --version >/dev/null 2>&1 || $(PYTHON) -m venv $(VENV)
	$(PY) -m pip install --quiet --disable-pip-version-check -r requirements-dev.lock
	mkdir -p $(STAMPS) && touch $@

$(STAMPS)/installed: $(STAMPS)/tools pyproject.toml
	ERAFT_ONLY=none $(PY) -m pip install --quiet --disable-pip-version-check --no-deps --no-build-isolation -e .
	touch $@

$(STAMPS)/compiled: $(STAMPS)/installed $(SOURCES)
	@echo "make: compiling the hot paths; this can take minutes"
	$(PY) setup.py --quiet build_ext --inplace
	touch $@

demo: build
	$(VENV)/bin/eraft demo $(ARGS)

check: build
	$(PY) -m ruff check .
	$(PY) -m ruff format --check .
	$(PY) -m pytest -q -n 2 --dist loadfile --suite=main -m "not slow" $(ARGS)

# Tests of whole processes mostly wait for elections, so more workers than cores pay off.
SPREAD := -n 3 --dist loadgroup --no-loadscope-reorder

# Each target runs one suite of tests/selection.py. Goals such as `make test test-ci` share one run.
SUITE_test := main
SUITE_test-ci := ci
SUITE_test-system := system
SUITE_test-clients := downloads
GOALS = $(foreach goal,$(MAKECMDGOALS),$(if $(SUITE_$(goal)),$(goal)))
# With `=`, as pytest takes a separate word that names a file, such as `ci`, for the path of tests.
PYTEST = $(PY) -m pytest --times=build/test-times/$@.tsv

test test-ci test-system test-clients: build
	$(if $(filter $@,$(firstword $(GOALS) $@)),$(PYTEST) $(SPREAD) \
		$(foreach goal,$(or $(GOALS),$@),--suite=$(SUITE_$(goal))) $(ARGS),@:)

test-timed: build
	$(PYTEST) --suite=timed $(ARGS)

test-containers: build
	$(PYTEST) --suite=containers $(ARGS)

release-check:
	ci/release_check.sh $(if $(filter-out 0,$(FRESH)),--fresh) $(if $(filter-out 0,$(STATUS)),--status) $(STEPS)

chaos: build
	$(PY) -m tests.chaos $(or $(ARGS),all)

SEEDS ?= 1000
FIRST ?= 1
sim: build
	$(PY) -m tests.sim --seed $(FIRST) --seeds $(SEEDS) $(ARGS)
	$(PY) -m tests.sim --seed $(FIRST) --seeds $$((($(SEEDS) + 2) / 3)) --moves $(ARGS)
	$(PY) -m tests.sim --seed $(FIRST) --seeds $$((($(SEEDS) + 14) / 15)) --types $(ARGS)
	$(PY) -m tests.sim --seed $(FIRST) --seeds $$((($(SEEDS) + 29) / 30)) --types --moves $(ARGS)
	for mode in --standalone --sizes; do for kind in "" --moves --types "--types --moves"; do \
		$(PY) -m tests.sim --seed $(FIRST) --seeds $$((($(SEEDS) + 44) / 45)) $$mode $$kind $(ARGS) || exit 1; \
	done; done
	$(PY) -m tests.sim --seed $(FIRST) --seeds $$((($(SEEDS) + 20) / 21)) --objects $(ARGS)
	$(PY) -m tests.sim.swarm --seed $(FIRST) --seeds $$((($(SEEDS) + 20) / 21)) $(ARGS)

swarm: SEEDS = 100
swarm: build
	$(PY) -m tests.sim.swarm --seed $(FIRST) --seeds $(SEEDS) $(ARGS)

MINUTES ?= 60
SOAK = $(PY) -m tests.sim --seed $$(date +%s)000 --keep soak-failed.txt
soak: build
	status=0; for mode in "" --standalone --sizes; do for kind in "" --moves --types "--types --moves"; do \
		$(SOAK) --minutes $$((($(MINUTES) + 12) / 13)) $$mode $$kind $(ARGS) || status=1; \
	done; done; \
	$(SOAK) --minutes $$((($(MINUTES) + 12) / 13)) --objects $(ARGS) || status=1; exit $$status

mutations: build
	$(PY) -m tests.sim.mutate $(ARGS)

spec:
	$(PYTHON) -m tests.spec $(ARGS)

# Sanitizers and line tracing are built into copies of the tree, never into the normal build.
COPIED := docs deploy eraft examples tests bench setup.py pyproject.toml $(wildcard *.md) LICENSE

# The copy keeps its build/ and the times of the files, so only what has changed is compiled again.
sanitized: build
	mkdir -p $(SANITIZED) && cd $(SANITIZED) && rm -rf $(COPIED)
	tar --exclude='*.so' --exclude=__pycache__ -cf - $(COPIED) | tar -xf - -C $(SANITIZED)
	cd $(SANITIZED) && ERAFT_SANITIZE=1 $(PY) setup.py --quiet build_ext --inplace

sanitize: SEEDS = 10
sanitize: sanitized
	cd $(SANITIZED) && $(PY) -m tests.sanitize --seed $(FIRST) --seeds $(SEEDS) $(ARGS)

# atheris is large, and has no wheels for some platforms, so only `make fuzz` installs it.
$(STAMPS)/fuzzer: $(STAMPS)/tools
	$(PY) -m pip install --quiet --disable-pip-version-check 'atheris>=3,<4'
	touch $@

fuzz: sanitized $(STAMPS)/fuzzer
	PYTHONPATH=$(SANITIZED) $(PY) -P -m tests.fuzz --minutes $(MINUTES) $(ARGS)

coverage: build
	rm -rf $(TRACED) && mkdir -p $(TRACED)
	tar --exclude='*.so' --exclude='eraft/*.c' --exclude=__pycache__ -cf - $(COPIED) | tar -xf - -C $(TRACED)
	cd $(TRACED) && ERAFT_TRACE=1 $(PY) setup.py --quiet build_ext --inplace
	cd $(TRACED) && export PYTHONPATH=$(CURDIR)/$(TRACED):$(CURDIR)/$(TRACED)/tests/traced && \
		setpriv --pdeathsig TERM $(PY) -m coverage run -m pytest -p tests.tracing \
			$(SPREAD) $(or $(ARGS),--ignore=tests/cluster --ignore=tests/chaos -k "not at_any_line"); \
		status=$$?; \
		$(PY) -m coverage combine --quiet && $(PY) -m coverage html --quiet && \
		$(PY) -m coverage report && exit $$status

profile: build
	$(PY) -m bench.profile $(ARGS)

bench: build
	$(PY) -m bench $(ARGS)

bench-counts: build
	$(PY) -m bench.counts $(ARGS)

bench-traffic: build
	$(PY) -m bench.counts.traffic $(ARGS)

bench-redis: build
	$(PY) -m bench.redis $(ARGS)

bench-peers: build
	$(PY) -m bench.peers $(ARGS)

bench-memory: build
	$(PY) -m bench.memory $(ARGS)

bench-move: build
	$(PY) -m bench.move $(ARGS)

bench-scale: build
	$(PY) -m bench.scale $(ARGS)

lint: build
	$(PY) -m ruff check .
	$(PY) -m ruff format --check .
	$(PY) -m mypy --strict eraft examples
	@echo cython-lint && PATH="$(VENV)/bin:$$PATH" cython-lint $(filter %.pyx %.pxd,$(sort $(SOURCES)))

format: build
	$(PY) -m ruff check --fix .
	$(PY) -m ruff format .

generate: build
	$(PY) -m tests.generate

# The generator has an environment of its own, so that its dependencies cannot clash with eraft's.
$(STAMPS)/site: $(STAMPS)/tools ci/site/requirements.txt
	$(PY) -m venv $(VENV)/site
	$(VENV)/site/bin/pip install --quiet --disable-pip-version-check -r ci/site/requirements.txt
	touch $@

docs: build $(STAMPS)/site
	$(PY) ci/site/build.py $(VENV)/site/bin/zensical build/site

# The wheel is compiled from the sdist, so `build` would only compile everything a second time.
dist: $(STAMPS)/tools
	rm -rf dist
	$(PY) -m build --no-isolation --outdir dist $(ARGS) .
	for wheel in $$(find dist -name '*-linux_*.whl'); do \
		PATH="$(VENV)/bin:$$PATH" auditwheel repair --wheel-dir dist $$wheel && rm $$wheel || exit; \
	done

clean:
	rm -rf build dist *.egg-info .venv htmlcov .coverage* .mypy_cache .ruff_cache .pytest_cache
	find eraft -name '*.so' -delete -o -name '*.c' -delete
	find eraft tests bench -name __pycache__ -type d -prune -exec rm -rf {} +
