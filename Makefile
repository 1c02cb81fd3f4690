# SPDX-License-Identifier: Apache-2.0
# make                 build/release/trefoil, and trefoil-agent beside it
# make check           runs tests/run; tests/README.md describes the tests
# make coverage        runs the tests, and reports which code they reach
# make compile_commands.json, for clangd and other editor tools
# make agent           the agent alone, which needs fewer libraries (docs/install.md)
# make dist            archives for amd64 and arm64, the image and the chart (deploy/dist/README.md)
# make site            the manual as a web site with search, in build/site
# make install DESTDIR= PREFIX=/usr/local, and make uninstall with the same variables
# V=1 shows the commands, and WERROR=1 makes warnings errors. What the build needs: deploy/deps installs it.

NAME    := trefoil
VERSION := 0.7.0
MODE    ?= release
PREFIX  ?= /usr/local
B       := build/$(MODE)
GEN     := build/gen
Q       := $(if $(V),,@)
# Searching the built-in rules for each header would take most of the time of a small build.
MAKEFLAGS += --no-builtin-rules
# Only clang has libFuzzer, and coverage counters that survive a kill -9.
CLANG   ?= clang
ifneq ($(filter libfuzzer coverage,$(MODE)),)
override CC := $(CLANG)
endif

# What not every compiler, machine and C library has: $(1), if a file compiles with it.
takes    = $(shell $(CC) $(1) -Werror -O2 -include stdio.h -x c -fsyntax-only /dev/null 2> /dev/null && echo '$(1)')

PKGS    := libuv openssl sqlite3 libnghttp2 libprotobuf-c libcurl yaml-0.1 libseccomp zlib
AGENT_PKGS := libuv openssl libnghttp2 libprotobuf-c libseccomp zlib
# pkg-config prints nothing if one package is missing, and `make agent` must work without the server's libraries.
override PKGS := $(shell pkg-config --exists $(PKGS) && echo $(PKGS) || echo $(AGENT_PKGS))
# Debian 12's compilers know C23 only by the name of its draft.
LANGUAGE_FLAGS := $(or $(call takes,-std=gnu23),-std=gnu2x) -iquote src -iquote $(GEN)
WARNINGS := -Wall -Wextra -Wshadow -Wstrict-prototypes -Wmissing-prototypes -Wvla -Wno-missing-field-initializers
CFLAGS  += $(LANGUAGE_FLAGS) -MMD -MP -fstack-protector-strong -fstack-clash-protection -pthread $(WARNINGS)
# Without this flag, GCC 15 and later clear only the first member of a union that is initialized with { 0 }.
CFLAGS  += $(call takes,-fzero-init-padding-bits=all)
PKG_CFLAGS := $(shell pkg-config --cflags $(PKGS))
PKG_LIBS   := $(shell pkg-config --libs $(PKGS))
DEFINES := -DNAME='"$(NAME)"' -DVERSION='"$(VERSION)"' -D_GNU_SOURCE $(PKG_CFLAGS)
CFLAGS  += $(DEFINES)

# $(call static,FLAGS) replaces each -lNAME by its static archive. A library stays shared if the system has no archive
# of it, or if it is a part of glibc.
GLIBC   := -lc -ldl -lm -lpthread -lrt
archive  = $(notdir $(wildcard $(shell $(CC) -print-file-name=$(1:-l%=lib%.a))))
static   = $(foreach f,$(1),$(or $(if $(filter-out $(GLIBC),$(filter -l%,$(f))),$(addprefix -l:,$(call archive,$(f)))),$(f)))
# Before libuv 1.45 the archive is libuv_a.a, and only the package libuv-static names it.
UV_STATIC = $(shell pkg-config --exists libuv-static && echo libuv-static || echo libuv)
static_libs = $(call static,$(shell pkg-config --static --libs $(1:libuv=$(UV_STATIC))) -lunistring)
ifdef PORTABLE # set by deploy/dist/programs, whose sysroot has a static archive of each library
LDFLAGS += -Wl,--gc-sections,--as-needed
LDLIBS  += $(call static_libs,$(PKGS)) -pthread -lm
else
# src/net/libcurl.c loads libcurl on first use. libunistring is static because its soname differs between Debian releases.
LDLIBS  += $(filter-out -lcurl,$(PKG_LIBS)) $(call static,-lunistring) -pthread -lm
endif
# libraft is static because the server depends on the memory ownership of one release.
LIBRAFT := $(shell pkg-config --silence-errors --variable=libdir raft)/libraft.a
LDLIBS  += $(LIBRAFT)

# Some compilers turn on -fcf-protection by default. It promises shadow stacks, which base/stack.c does not switch, and
# marks branch targets, which Linux does not check in programs. The test files-binary checks the effect of these flags.
HARDEN  := $(call takes,-fcf-protection=none) $(or $(call takes,-D_FORTIFY_SOURCE=3),-D_FORTIFY_SOURCE=2)
# On arm64, sign return addresses. "standard" would also promise a guarded control stack, which base/stack.c lacks.
HARDEN  += $(call takes,-mbranch-protection=pac-ret)
# From OpenSSF's guide: a bug with undefined behavior must not let the optimizer remove a check.
HARDEN  += -fno-delete-null-pointer-checks -fno-strict-overflow -fno-strict-aliasing
HARDEN  += $(call takes,-ftrivial-auto-var-init=zero)
# The default linker would need two minutes of CPU for the test programs.
FAST_LD := $(firstword $(foreach ld,mold gold,$(if $(shell command -v ld.$(ld)),$(call takes,-fuse-ld=$(ld) -w))))
# Make already runs a linker on each core.
FAST_LD := $(if $(FAST_LD),$(FAST_LD) -Xlinker --no-threads)
# The agent takes of each file only what it uses.
CFLAGS  += -ffunction-sections -fdata-sections
# The same bytes wherever the sources lie.
CFLAGS  += -ffile-prefix-map=$(CURDIR)=.

# The builds with a sanitizer compile and link a third faster with line numbers as their only debug information.
# Pass SANITIZED="-O0 -g" to see variables in a debugger. The release build checks for unset variables.
SANITIZED := -Og -g1 -Wno-maybe-uninitialized
# For libtested.so.
SHARED  := -fPIC -ftls-model=initial-exec

ifeq ($(MODE),release)
CFLAGS  += -O2 -g $(HARDEN) -Wframe-larger-than=8192 -fPIE -fno-plt
LDFLAGS += -pie -Wl,-z,relro,-z,now
else ifeq ($(MODE),asan)
CFLAGS  += $(SANITIZED) $(SHARED) -fsanitize=address,undefined -fno-sanitize-recover=undefined -fno-omit-frame-pointer
LDFLAGS += -fsanitize=address,undefined $(FAST_LD)
else ifeq ($(MODE),tsan)
CFLAGS  += $(SANITIZED) $(SHARED) -fsanitize=thread -fno-omit-frame-pointer
LDFLAGS += -fsanitize=thread $(FAST_LD)
else ifeq ($(MODE),libfuzzer)
# clang reports NULL + 0 as a pointer overflow, and empty spans compute it. The other modes check for warnings.
CFLAGS  += -O1 -gline-tables-only -w -fsanitize=fuzzer-no-link,address,undefined -fno-sanitize=pointer-overflow
CFLAGS  += -fno-sanitize-recover=undefined -fno-omit-frame-pointer
# tests/fuzz/campaign reports the lines that a corpus runs.
CFLAGS  += -fprofile-instr-generate -fcoverage-mapping
LDFLAGS += -fsanitize=fuzzer,address,undefined -fprofile-instr-generate $(FAST_LD)
else ifeq ($(MODE),coverage)
# With %c, the counters are a mapped file, which all processes of one program share. See tests/coverage.
PROFILE := -fprofile-instr-generate=$(CURDIR)/$(B)/profiles/other/%c%m.profraw
CFLAGS  += -O1 -w $(SHARED) $(PROFILE) -fcoverage-mapping -fprofile-update=atomic -mllvm -runtime-counter-relocation
LDFLAGS += $(PROFILE)
# Not for the programs: mold drops the weak imports through which the tests guard the event loops.
TESTLDFLAGS := $(FAST_LD)
else
$(error MODE must be release, asan, tsan, libfuzzer or coverage, not '$(MODE)')
endif

PROTOS  := $(wildcard src/proto/*.proto src/store/*.proto src/store/*/*.proto src/raft/*/*.proto src/agent/*/*.proto)
GENC    := $(patsubst %.proto,$(GEN)/%.pb-c.c,$(notdir $(PROTOS)))
SRC     := src/plugins.c $(filter-out src/agent/%,$(wildcard src/*/*.c src/*/*/*.c))
OBJ     := $(SRC:src/%.c=$(B)/%.o) $(GENC:$(GEN)/%.c=$(B)/gen/%.o)
AGENT   := $(patsubst src/%.c,$(B)/%.o,$(wildcard src/agent/*.c src/agent/*/*.c))
LIBTEST := $(patsubst tests/lib/%.c,$(B)/tests/lib/%.o,$(wildcard tests/lib/*.c))
UNITS   := $(patsubst tests/unit/%.c,$(B)/tests/%,$(wildcard tests/unit/test_*.c))

# The agent runs on every machine, and shared libraries would be much of its memory (docs/reference/performance.md). AGENT_LINK=dynamic takes them all the same,
# so that the machine's updates of OpenSSL reach it; that program is in build/release/dynamic.
AGENT_LINK ?= $(if $(filter release,$(MODE)),static,dynamic)
AGENT_PROGRAM := $(B)/$(if $(filter release-dynamic,$(MODE)-$(AGENT_LINK)),dynamic/)$(NAME)-agent
AGENT_LIBS_dynamic = $(shell pkg-config --libs $(AGENT_PKGS)) $(call static,-lunistring)
AGENT_LIBS_static = $(call static_libs,$(AGENT_PKGS))

.PHONY: all check unit tsan e2e golden suites lint install uninstall layers format clean
all: $(B)/$(NAME) $(AGENT_PROGRAM)
agent: $(AGENT_PROGRAM)
.PHONY: agent

# Every object waits for `gen`, so an unsuitable libraft stops the build at its start. The stamp's name holds a checksum
# of the archive, because package managers install files with old modification times.
ifneq ($(filter-out agent gen,$(or $(MAKECMDGOALS),all)),)
gen: $(GEN)/libraft-checked-$(or $(firstword $(shell cksum $(LIBRAFT) 2> /dev/null)),none)
endif
$(GEN)/libraft-checked-%: src/raft/check-libraft src/raft/consensus/libraft_private.h
	$(Q)CC='$(CC)' $<
	@mkdir -p $(@D) && touch $@

$(B)/$(NAME): $(B)/main.o $(OBJ)
	@echo "  LD $@"
	$(Q)$(CC) $(LDFLAGS) -o $@ $^ $(LDLIBS)

$(AGENT_PROGRAM): $(AGENT) $(B)/base/library_memory.o $(B)/libshared.a
	@mkdir -p $(@D)
	@echo "  LD $@"
	$(Q)$(CC) $(LDFLAGS) -Wl,--gc-sections,--as-needed -o $@ $^ $(AGENT_LIBS_$(AGENT_LINK)) -pthread -lm
	$(Q)ln -sf $(NAME)-agent $(@D)/spire-agent

# The shared layer, without the files that need libcurl or libyaml.
SHARED_DIRS := gen $(shell sed -n 's/^shared *//p' src/layers)
NOT_FOR_AGENT := $(addprefix $(B)/,net/fetch% net/libcurl.o base/yaml.o)
$(B)/libshared.a: $(filter-out $(NOT_FOR_AGENT),$(filter $(SHARED_DIRS:%=$(B)/%/%),$(OBJ)))
$(B)/libagent.a: $(filter-out $(B)/agent/main.o,$(AGENT))
$(B)/libtested.a: $(OBJ) $(LIBTEST)
$(B)/libshared.a $(B)/libagent.a $(B)/libtested.a:
	@rm -f $@
	$(Q)ar rcsT $@ $^

# `sudo make install` builds as the user who owns the build, so that root leaves no files in that user's clone.
ifeq ($(MAKECMDGOALS),install)
AS_OWNER := $(shell set -- $$(stat -c '%u %g' $(firstword $(wildcard $(B)) .)); \
	as="setpriv --reuid=$$1 --regid=$$2 --clear-groups env -u HOME -u TMPDIR"; \
	[ "$$(id -u)" = 0 ] && [ $$1 != 0 ] && $$as test -w "$$PWD" 2> /dev/null && echo $$as)
endif

# The flags of the last build. If they have changed, everything is compiled again.
FLAGS   := $(B)/flags
ifneq ($(if $(AS_OWNER),,$(filter-out uninstall site,$(or $(MAKECMDGOALS),all))),)
ifneq ($(strip $(file < $(FLAGS))),$(strip $(CFLAGS)))
$(shell mkdir -p $(B))$(file > $(FLAGS),$(CFLAGS))
endif
endif
# A newer compiler has new warnings, which must not stop a user's build. This flag changes no object, so it comes last.
CFLAGS  += $(if $(WERROR),-Werror)

$(B)/%.o: src/%.c $(FLAGS) | gen
	@echo "  CC $<"
	@mkdir -p $(@D)
	$(Q)$(CC) $(CFLAGS) -c -o $@ $<

# The assembler includes these files, so the compiler does not list them as dependencies.
$(B)/cmd/setup/node_config.o: deploy/cluster.conf
$(B)/cmd/console/page_files.o: $(wildcard src/cmd/console/page/*)

# Only the PKCS #11 header of p11-kit is used. The server loads the HSM's own library at run time.
$(B)/authority/pkcs11_%.o: private CFLAGS += $(shell pkg-config --cflags p11-kit-1)

$(B)/gen/%.o: $(GEN)/%.c $(FLAGS) | gen
	@mkdir -p $(@D)
	$(Q)$(CC) $(CFLAGS) -w -c -o $@ $<

# The tests themselves run once or twice: to make them fast takes longer than they do.
TESTFLAGS := -O0 -iquote tests
ifeq ($(MODE),release)
# Debug information would take most of the time to link the tests. Use MODE=asan with a debugger.
TESTFLAGS += -g0 -U_FORTIFY_SOURCE -Wno-frame-larger-than
TESTLDFLAGS := $(FAST_LD) -Wl,-S
endif
$(B)/tests/lib/%.o: tests/lib/%.c $(FLAGS) | gen
	@mkdir -p $(@D)
	$(Q)$(CC) $(CFLAGS) $(TESTFLAGS) -c -o $@ $<

$(B)/tests/%.o: tests/unit/%.c $(FLAGS) | gen
	@echo "  CC $<"
	@mkdir -p $(@D)
	$(Q)$(CC) $(CFLAGS) $(TESTFLAGS) -c -o $@ $<

# Questions about other members go through tests/lib/members.c.
WRAP    := -Wl,--wrap=replica_members,--wrap=replica_await_all
# Debian's archives cannot be part of a shared library, so each test program supplies them.
$(B)/libtested.so: $(OBJ) $(LIBTEST)
	@echo "  LD $@"
	$(Q)$(CC) $(LDFLAGS) $(WRAP) -shared -Wl,-soname,$(@F) -o $@ $^ $(filter-out %.a,$(LDLIBS)) -lcmocka

# With the shared library a test links five times faster. A test that includes a source file needs the archive, from
# which the linker then omits that file.
STATIC_UNITS := $(if $(PORTABLE)$(filter release,$(MODE)),$(UNITS),\
	$(patsubst tests/unit/%.c,$(B)/tests/%,$(shell grep -ls '^.include ".*\.c"' tests/unit/test_*.c)))
# Tests named test_agent_* link the agent. Its plugin_table comes first, so the linker omits the server's.
WITH_AGENT := $(B)/agent/plugins.o $(B)/libagent.a
AGENT_UNITS := $(filter $(B)/tests/test_agent_%,$(UNITS))
# test_entry_feature defines its own entry_fields, and test_rsa observes the calls of an OpenSSL function.
STATIC_UNITS := $(sort $(STATIC_UNITS) $(AGENT_UNITS) $(B)/tests/test_entry_feature $(B)/tests/test_rsa)
$(B)/tests/test_rsa: private WRAP += -Wl,--wrap=EVP_PKEY_generate
$(AGENT_UNITS): $(WITH_AGENT)
$(STATIC_UNITS): $(B)/libtested.a
$(filter-out $(STATIC_UNITS),$(UNITS)): $(B)/libtested.so
$(UNITS): %: %.o
	@echo "  LD $@"
	$(Q)$(CC) $(LDFLAGS) $(TESTLDFLAGS) $(WRAP) -Wl,-rpath,'$$ORIGIN/..' -o $@ $^ $(LDLIBS) -lcmocka

# The simulator: `make sim` runs seeds for SECONDS, `make sim SEED=n` one again; MODE as above (asan is what counts).
SIMOBJ  := $(patsubst tests/sim/%.c,$(B)/tests/sim/%.o,$(wildcard tests/sim/*.c))
SIMWITH := $(filter $(B)/base/% $(B)/raft/consensus/%,$(OBJ))
SECONDS := 40
$(B)/tests/sim/%.o: tests/sim/%.c $(FLAGS) | gen
	@echo "  CC $<"
	@mkdir -p $(@D)
	$(Q)$(CC) $(CFLAGS) -iquote tests -c -o $@ $<

$(B)/tests/simulator: $(SIMOBJ) $(SIMWITH)
	@echo "  LD $@"
	$(Q)$(CC) $(LDFLAGS) -o $@ $^ $(LDLIBS)

sim:
	$(Q)$(MAKE) --no-print-directory MODE=$(if $(filter command line environment,$(origin MODE)),$(MODE),asan) simulate
.PHONY: sim simulate
simulate: $(B)/tests/simulator
	$< $(if $(SEED),-s $(SEED) -v,-t $(SECONDS)) $(SIMFLAGS)

# Whole servers in a simulated world: `make sim-servers SCENARIOS="course election"`; SECONDS and SEED as above.
sim-servers: all
	tests/sim/servers/run $(if $(SEED),-seed $(SEED) -v,-t $(SECONDS)) $(SCENARIOS)
.PHONY: sim-servers

# make fuzz FUZZ=peer SECONDS=60 runs tests/fuzz/fuzz_peer.c under libFuzzer. FUZZFLAGS adds options for libFuzzer.
# The corpus and any failing input are kept in build/fuzz. Leaks are reported only at the exit, because LeakSanitizer
# does not scan the slabs of open connections.
FUZZ    := peer
fuzz:
	$(Q)$(MAKE) --no-print-directory MODE=libfuzzer build/libfuzzer/fuzz/$(FUZZ)
	@mkdir -p build/fuzz/$(FUZZ)
	cd build/fuzz && ../libfuzzer/fuzz/$(FUZZ) -max_total_time=$(SECONDS) -max_len=4096 -print_final_stats=1 \
		-detect_leaks=0 $(FUZZFLAGS) $(FUZZ) $(wildcard $(CURDIR)/tests/fuzz/samples/$(FUZZ))
.PHONY: fuzz

# A fuzz target takes what it needs from the archives. In the modes without libFuzzer, replay.c supplies main.
# Targets named agent_* link the agent. A target that defines __wrap_NAME replaces the function NAME.
FUZZERS := $(patsubst tests/fuzz/fuzz_%.c,$(B)/fuzz/%,$(wildcard tests/fuzz/fuzz_*.c))
$(B)/fuzz/%.o: tests/fuzz/%.c $(FLAGS) | gen
	@mkdir -p $(@D)
	$(Q)$(CC) $(CFLAGS) -iquote tests -c -o $@ $<

$(filter $(B)/fuzz/agent_%,$(FUZZERS)): $(WITH_AGENT)
$(FUZZERS): $(B)/libtested.a $(if $(filter libfuzzer,$(MODE)),,$(B)/fuzz/replay.o)
$(FUZZERS): $(B)/fuzz/%: $(B)/fuzz/fuzz_%.o
	@echo "  LD $@"
	$(Q)$(CC) $(LDFLAGS) -o $@ $(filter %.o,$^) $(filter %.a,$^) $(LDLIBS) -lcmocka \
		$$(nm $< | sed -n 's/.* T __wrap_/-Wl,--wrap=/p')

.PHONY: gen
gen: $(GENC) $(GENC:.c=.h) $(GEN)/report.css.h
# The look of reports, as a C string.
$(GEN)/report.css.h: src/cmd/drill/report.css
	@mkdir -p $(GEN)
	$(Q)sed 's/[\\"]/\\&/g; s/.*/"&\\n"/' $< > $@
# protobuf-c 1.5.1 deprecates its protoc-c wrapper. protoc runs the same generator as a plugin.
PROTOC   = $(if $(shell command -v protoc),protoc,protoc-c)
# A subdirectory comes before its parent, so that protoc names each file without a directory.
PROTO_DIRS := $(shell printf '%s\n' $(dir $(PROTOS)) | LC_ALL=C sort -ru)
vpath %.proto $(PROTO_DIRS)
# The .d file lists the imported schemas. Its wildcard keeps a deleted schema from stopping the build.
$(GEN)/%.pb-c.c $(GEN)/%.pb-c.h: %.proto
	@echo "  PROTOC $<"
	@mkdir -p $(GEN)
	$(Q)$(PROTOC) $(PROTO_DIRS:%/=--proto_path=%) --proto_path=/usr/include --c_out=$(GEN) \
		--dependency_out=$(GEN)/$*.imports $<
	$(Q)echo "$(GEN)/$*.pb-c.c $(GEN)/$*.pb-c.h: \$$(wildcard $$(grep -o '[^ ]*\.proto' $(GEN)/$*.imports | xargs))" \
		> $(GEN)/$*.proto.d

# Editors and clang-tidy need the language, the search paths and the warnings, but not the flags of a mode.
# Their clang may be older than the compiler.
EDITOR_FLAGS = $(subst gnu23,gnu2x,$(LANGUAGE_FLAGS)) -iquote tests $(WARNINGS) $(DEFINES) \
	$(shell pkg-config --cflags p11-kit-1)
json_text = $(subst ",\",$(subst \,\\,$(1)))
compile_commands.json: gen
	$(Q)find src tests -name '*.c' | sort | while read -r file; do \
		printf '{%s -c %s", "file": "%s"},\n' "$$COMMON" "$$file" "$$file"; \
	done | sed '1s/^/[/; $$s/,$$/]/' > $@
compile_commands.json: private export COMMON = \
	"directory": "$(call json_text,$(CURDIR))", "command": "cc $(call json_text,$(EDITOR_FLAGS))

unit-programs: $(UNITS)
test-programs: $(UNITS) $(B)/tests/simulator
.PHONY: unit-programs test-programs

# The unit tests of one mode. UNIT=NAME runs tests/unit/test_NAME.c alone.
unit: $(if $(UNIT),$(B)/tests/test_$(UNIT),$(UNITS))
	@fail=0; for t in $^; do echo "  RUN $$t"; $$t || fail=1; done; exit $$fail

check:
	$(Q)tests/run

coverage:
	$(Q)rm -rf build/coverage/profiles
	$(Q)tests/run coverage; status=$$?; tests/coverage && exit $$status
.PHONY: coverage

# Steps and tiers of tests/run.
e2e golden suites tsan lint:
	$(Q)tests/run $@

# What a cluster of three does on this machine, and bundles beside SPIRE: make figures PARTS="failover visible"
figures: all
	tests/peer/figures $(PARTS)
.PHONY: figures

# Faults of all kinds on a real cluster under load, and a judgement of its answers; one hour: make jepsen SECONDS=3600. More: jepsen/run -h
jepsen: all
	jepsen/run -mix -seconds $$(($(SECONDS) / 13 + 1)) $(if $(SEED),-seed $(SEED))
.PHONY: jepsen

layers:
	$(Q)tests/tools/layers

# deploy/stage defines the layout, and deploy/install is the script that the release archives also have.
# The units need an absolute path.
PREFIX_BASE = $(if $(filter-out /% ~%,$(firstword $(PREFIX))),$(if $(DESTDIR),,$(CURDIR))/)
install uninstall: override export PREFIX := $(or $(PREFIX_BASE)$(PREFIX),/)
install uninstall: export DESTDIR := $(DESTDIR)
install: $(if $(AS_OWNER),,all)
	$(if $(AS_OWNER),$(Q)$(AS_OWNER) $(MAKE) --no-print-directory all)
	$(Q)tree=$$(mktemp -d) && trap 'rm -rf "$$tree"' EXIT && trap 'exit 130' INT TERM && \
		deploy/stage $(B)/$(NAME) $(AGENT_PROGRAM) "$$tree/trefoil" && sh "$$tree/trefoil/install"

uninstall:
	$(Q)deploy/install --uninstall

# Debian packages in build/deb, by Debian's own tools (deploy/deps --packages installs them): deploy/debian says what is in them.
# PLUGINS=PATH adds the package trefoil-plugins, from a plugin archive or a directory that deploy/plugins has built.
deb: all
	$(Q)deploy/deb $(VERSION) $(PLUGINS)
.PHONY: deb

# The files of a release, in build/dist. ARCHS=amd64 builds one architecture. INPUTS=FILE takes the libraries of an
# earlier release. WITH_PLUGINS=1 adds SPIRE's plugins. deploy/dist/README.md describes the steps.
dist:
	$(Q)deploy/dist/release $(if $(WITH_PLUGINS),-p) $(ARCHS)

# The container image alone, for ARCHS or this machine. TAG=NAME:TAG names it. PLUGINS=PATH adds SPIRE's plugins.
IMAGE   := build/$(NAME)-$(VERSION)-image.tar
image:
	$(Q)deploy/dist/image $(addprefix -p ,$(PLUGINS)) $(if $(TAG),-t $(TAG)) $(IMAGE) $(ARCHS)
.PHONY: dist image

site:
	@command -v mkdocs > /dev/null || { echo "site: install the packages mkdocs and mkdocs-material" >&2; exit 1; }
	$(Q)mkdocs build
.PHONY: site

# Formats the lines that you have changed.
format:
	$(Q)tests/tools/format -fix

clean:
	rm -rf build/release build/asan build/tsan build/libfuzzer build/coverage build/gen build/portable build/site

-include $(OBJ:.o=.d) $(AGENT:.o=.d) $(B)/main.d $(LIBTEST:.o=.d) $(SIMOBJ:.o=.d) $(UNITS:=.d) $(wildcard $(B)/fuzz/*.d)
-include $(wildcard $(GEN)/*.proto.d)
