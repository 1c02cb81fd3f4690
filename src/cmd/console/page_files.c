/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/console/page_files.h"

#include <string.h>

#define SCRIPT "text/javascript; charset=utf-8"
#define PAGE_FILES(X)                                                                                                  \
	X(index, "html", "text/html; charset=utf-8")                                                                   \
	X(style, "css", "text/css; charset=utf-8")                                                                     \
	X(icon, "svg", "image/svg+xml")                                                                                \
	X(access, "js", SCRIPT)                                                                                        \
	X(api, "js", SCRIPT)                                                                                           \
	X(authorities, "js", SCRIPT)                                                                                   \
	X(cluster, "js", SCRIPT)                                                                                       \
	X(dom, "js", SCRIPT)                                                                                           \
	X(explain, "js", SCRIPT)                                                                                       \
	X(format, "js", SCRIPT)                                                                                        \
	X(guides, "js", SCRIPT)                                                                                        \
	X(history, "js", SCRIPT)                                                                                       \
	X(holders, "js", SCRIPT)                                                                                       \
	X(main, "js", SCRIPT)                                                                                          \
	X(overview, "js", SCRIPT)                                                                                      \
	X(records, "js", SCRIPT)                                                                                       \
	X(refusals, "js", SCRIPT)

/* The assembler reads each file, relative to the directory in which make runs. */
#define EMBED(name, extension, type)                                                                                   \
	__asm__(".pushsection .rodata\n"                                                                               \
		"console_page_" #name ": .incbin \"src/cmd/console/page/" #name "." extension "\"\n"                   \
		".byte 0\n"                                                                                            \
		".popsection");                                                                                        \
	extern const char console_page_##name[] __attribute__((visibility("hidden")));
PAGE_FILES(EMBED)

#define DESCRIBE(name, extension, type) { "/" #name "." extension, type, console_page_##name },
static const struct page_file files[] = { PAGE_FILES(DESCRIBE) };

const struct page_file *page_file_find(const char *path)
{
	const char *wanted = strcmp(path, "/") == 0 ? "/index.html" : path;

	for (size_t i = 0; i < sizeof files / sizeof files[0]; i++)
		if (strcmp(files[i].path, wanted) == 0)
			return &files[i];
	return NULL;
}
