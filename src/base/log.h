/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_LOG_H
#define BASE_LOG_H

#include "base/err.h"

#include <stdbool.h>
#include <stdint.h>

/* The log, in the form of SPIRE's logrus: a constant message and pairs, sorted by key; text (key=value) or JSON;
 * spire-operation.md 7.4. Thread-safe; one write(2) a line. No key, token or CSR goes in. In the server and the agent
 * a thread writes the lines: see log_queue.h. */

enum log_level { LOG_PANIC = 1, LOG_FATAL, LOG_ERROR, LOG_WARN, LOG_INFO, LOG_DEBUG, LOG_TRACE };

enum log_kind { LOG_KIND_END, LOG_KIND_TEXT, LOG_KIND_NUMBER, LOG_KIND_BOOL, LOG_KIND_TIME, LOG_KIND_LIST, LOG_KIND_CODE };

struct log_pair {
	enum log_kind kind;
	const char *key;
	const char *text;
	int64_t number;
};

#define KV(key, text) { LOG_KIND_TEXT, (key), (text), 0 }          /* a NULL text leaves the pair out */
#define KV_NUM(key, number) { LOG_KIND_NUMBER, (key), 0, (number) }
#define KV_BOOL(key, flag) { LOG_KIND_BOOL, (key), 0, (flag) }
#define KV_TIME(key, unix_s) { LOG_KIND_TIME, (key), 0, (unix_s) } /* logrus prints Go's time.String() in text, RFC 3339 in JSON */
#define KV_LIST(key, json) { LOG_KIND_LIST, (key), (json), 0 }     /* a JSON text, as it is in JSON, logrus' [a b] in text */
#define KV_CODE(key, code) { LOG_KIND_CODE, (key), 0, (code) }     /* a gRPC code: its name in text, its number in JSON */

void log_write(enum log_level level, const char *msg, const struct log_pair *pairs);

/* A line of level INFO that no level holds back: what an auditor asks for later must not hang on how much is logged today. */
void log_record(const char *msg, const struct log_pair *pairs);

/* The messages of all records. `logger verify` also recognizes a record by its message (api/call/audit_record.c), even
 * in the logs of earlier releases, so list each new message there and never reword one. */
#define RECORD_CALL "API accessed"
#define RECORD_LOG_LEVEL "Log level changed"
#define RECORD_REGISTRAR "Registrar changed an entry"
#define RECORD_REGISTRAR_EVICTION "Registrar evicted an agent"
#define RECORD_CHAIN_ENDS "Audit log chain is turned off"

#define LOG_(level, msg, ...) log_write((level), (msg), (const struct log_pair[]){ __VA_ARGS__ __VA_OPT__(, ) { 0 } })
#define log_error(msg, ...) LOG_(LOG_ERROR, msg, __VA_ARGS__)
#define log_warn(msg, ...) LOG_(LOG_WARN, msg, __VA_ARGS__)
#define log_info(msg, ...) LOG_(LOG_INFO, msg, __VA_ARGS__)
#define log_debug(msg, ...) LOG_(LOG_DEBUG, msg, __VA_ARGS__)

/* Says why at FATAL level and ends the process at once, exit status 1: failed disks, broken invariants. */
#define log_fatal(msg, ...)                                                                                            \
	do {                                                                                                           \
		LOG_(LOG_FATAL, msg, __VA_ARGS__);                                                                     \
		log_end();                                                                                             \
	} while (0)
void log_end(void) __attribute__((noreturn));

/* log_file_rotation {}. A limit of 0 means none. */
struct log_rotation {
	bool enabled;
	uint64_t max_bytes;
	int64_t max_files, max_age_days; /* of the rotated files */
};

struct log_options {
	enum log_level level;
	const char *format; /* "" (text, seconds), "text" (text, nanoseconds), "json" */
	const char *file;   /* NULL: standard output. Appended to, made with 0640 */
	struct log_rotation rotation;
};

/* Until log_open: standard output, text, level INFO. log_open makes the process ignore SIGPIPE and SIGXFSZ, so that
 * neither a reader that exits nor a limit on file sizes kills the process. */
enum code log_open(const struct log_options *options, struct err *err);
void log_to_standard_error(void); /* for a command, whose standard output is its result */
/* Opens the file again by name, after rotating it if rotation is enabled. On error the old file stays in use. */
enum code log_reopen(struct err *err);
void log_set_level(enum log_level level);
enum log_level log_get_level(void);
bool log_enabled(enum log_level level);

/* Limits a repeating line to one in `interval_ms`. Returns true, and sets `*last_ms` to the present time, if the line
 * is due. A `*last_ms` of 0 makes it due at once. The caller serializes access to `*last_ms`. */
bool log_is_due(int64_t *last_ms, int64_t interval_ms);

/* panic fatal error warn|warning info debug trace, any case. */
bool log_level_parse(const char *text, enum log_level *out);
const char *log_level_name(enum log_level level); /* "warning" for LOG_WARN */

#endif
