/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CONSOLE_PAGE_FILES_H
#define CMD_CONSOLE_PAGE_FILES_H

/* The files of the directory `page`, which are part of the program. */
struct page_file {
	const char *path; /* in the URL */
	const char *content_type;
	const char *text;
};

const struct page_file *page_file_find(const char *path); /* NULL: there is none */

#endif
