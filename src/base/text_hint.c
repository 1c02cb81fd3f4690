/* SPDX-License-Identifier: Apache-2.0 */
#include "base/text_hint.h"

#include "base/utf8.h"

#include <string.h>
#include <strings.h>

enum kind { INVISIBLE, SPACE, DASH, QUOTE, ENCODING, OTHER };

static const char *const fixes[] = {
	[INVISIBLE] = "delete it",
	[SPACE] = "replace it with an ordinary space",
	[DASH] = "replace it with a hyphen (-)",
	[QUOTE] = "replace it with a straight quote (\")",
	[ENCODING] = "save the file as UTF-8",
	[OTHER] = "type the text again with ASCII characters",
};

/* The first matching row counts. */
static const struct character {
	uint32_t first, last;
	enum kind kind;
	const char *name;
} characters[] = {
	{ 0x00, 0x00, ENCODING, "a NUL byte, as in UTF-16 without a byte-order mark" },
	{ 0x01, 0x08, INVISIBLE, "a control character" },
	{ 0x0b, 0x0c, SPACE, "a control character" },
	{ 0x1b, 0x1b, OTHER, "the start of a terminal's escape sequence" },
	{ 0x0e, 0x1f, INVISIBLE, "a control character" },
	{ 0x7f, 0x9f, INVISIBLE, "a control character" },
	{ 0xa0, 0xa0, SPACE, "a non-breaking space" },
	{ 0xab, 0xab, QUOTE, "an angle quote" },
	{ 0xad, 0xad, INVISIBLE, "a soft hyphen" },
	{ 0xbb, 0xbb, QUOTE, "an angle quote" },
	{ 0x2000, 0x200a, SPACE, "a typographic space" },
	{ 0x200b, 0x200b, INVISIBLE, "a zero-width space" },
	{ 0x200c, 0x200d, INVISIBLE, "a zero-width character" },
	{ 0x200e, 0x200f, INVISIBLE, "an invisible direction mark" },
	{ 0x2010, 0x2015, DASH, "a typographic dash" },
	{ 0x2018, 0x201f, QUOTE, "a curly quote" },
	{ 0x2026, 0x2026, OTHER, "an ellipsis" },
	{ 0x2028, 0x2029, SPACE, "a Unicode line separator" },
	{ 0x202a, 0x202e, INVISIBLE, "an invisible direction mark" },
	{ 0x202f, 0x202f, SPACE, "a narrow non-breaking space" },
	{ 0x2033, 0x2033, QUOTE, "a double prime" },
	{ 0x205f, 0x205f, SPACE, "a typographic space" },
	{ 0x2060, 0x2064, INVISIBLE, "a zero-width character" },
	{ 0x2066, 0x2069, INVISIBLE, "an invisible direction mark" },
	{ 0x2212, 0x2212, DASH, "a typographic minus sign" },
	{ 0x3000, 0x3000, SPACE, "an ideographic space" },
	{ 0xfeff, 0xfeff, INVISIBLE, "a byte-order mark" },
	{ 0xff0d, 0xff0d, DASH, "a full-width hyphen" },
	{ 0xff01, 0xff5e, OTHER, "a full-width character" },
	{ 0xfffd, 0xfffd, OTHER, "what is left of a character after a wrong conversion" },
};

static const struct character *find_character(struct span text, uint32_t *rune, size_t *len)
{
	*len = utf8_next((const char *)text.data, text.len, rune);
	if (*len == 0 || (*rune >= ' ' && *rune < 0x7f))
		return NULL;
	for (size_t i = 0; i < sizeof characters / sizeof characters[0]; i++)
		if (*rune >= characters[i].first && *rune <= characters[i].last)
			return &characters[i];
	return NULL;
}

bool text_explain_char(struct span text, struct buf *out)
{
	uint32_t rune = 0;
	size_t len;
	const struct character *found = find_character(text, &rune, &len);

	if (found != NULL)
		buf_printf(out, "U+%04X is %s; %s", rune, found->name, fixes[found->kind]);
	else if (len == 0 && text.len > 0)
		buf_printf(out, "the byte 0x%02X is not UTF-8; save the file as UTF-8", text.data[0]);
	else
		return false;
	return true;
}

bool text_explain_first(const char *text, struct buf *out)
{
	uint32_t rune;

	for (size_t len = strlen(text), at = 0; at < len; at += utf8_next(text + at, len - at, &rune))
		if (text_explain_char((struct span){ (const uint8_t *)text + at, len - at }, out))
			return true;
	return false;
}

size_t text_blank_len(struct span text)
{
	uint32_t rune = 0;
	size_t len;
	const struct character *found = find_character(text, &rune, &len);

	if (found != NULL)
		return found->kind == INVISIBLE || found->kind == SPACE ? len : 0;
	return len == 1 && (rune == ' ' || rune == '\t' || rune == '\n' || rune == '\r');
}

struct format {
	size_t offset, len;
	const char *magic, *name;
};
#define FORMAT(offset, magic, name) { offset, sizeof(magic) - 1, magic, name }

static const struct format archives[] = {
	FORMAT(0, "PK\x03\x04", "a ZIP archive or an office document; extract the file, or save it as plain text"),
	FORMAT(0, "\xfd\x37zXZ", "compressed with xz; decompress it with `xz -d`"),
	FORMAT(0, "\x28\xb5\x2f\xfd", "compressed with zstd; decompress it with `zstd -d`"),
	FORMAT(4, "1AY&SY", "compressed with bzip2; decompress it with `bzip2 -d`"),
	FORMAT(0, "\x04\x22\x4d\x18", "compressed with lz4; decompress it with `lz4 -d`"),
	FORMAT(0, "7z\xbc\xaf\x27\x1c", "a 7-Zip archive; extract the file"),
	FORMAT(0, "\x1f\x8b\x08", "compressed with gzip twice; decompress it with `gzip -d`"),
	FORMAT(257, "ustar\0", "a tar archive; extract the file with `tar -xf`"),
	FORMAT(257, "ustar  \0", "a tar archive; extract the file with `tar -xf`"),
};

/* These are compared after leading blanks, and without regard to case. */
static const struct format documents[] = {
	FORMAT(0, "<!doctype html", "an HTML page, such as a login or error page; download the raw file"),
	FORMAT(0, "<html", "an HTML page, such as a login or error page; download the raw file"),
	FORMAT(0, "<head", "an HTML page, such as a login or error page; download the raw file"),
	FORMAT(0, "<a href", "an HTML page, such as a redirect; download the raw file"),
	FORMAT(0, "<?xml", "an XML document, such as an error from an object store; download the file again"),
	FORMAT(0, "HTTP/", "an HTTP response with its headers; save only the body"),
	FORMAT(0, "{\\rtf", "a rich text document; save it as plain text"),
	FORMAT(0, "%PDF-", "a PDF document; provide the original file"),
	FORMAT(0, "```", "a Markdown code block; remove the lines with backticks"),
	FORMAT(0, "version https://git-lfs", "a Git LFS pointer; run `git lfs pull`"),
	FORMAT(0, "$ANSIBLE_VAULT;", "encrypted with Ansible Vault; decrypt it"),
	FORMAT(0, "age-encryption.org/", "encrypted with age; decrypt it"),
	FORMAT(0, "-----BEGIN PGP MESSAGE", "encrypted with OpenPGP; decrypt it"),
	FORMAT(0, "SQLite format 3", "a SQLite database"),
};

const char *text_archive_format(struct span head)
{
	for (size_t i = 0; i < sizeof archives / sizeof archives[0]; i++) {
		const struct format *f = &archives[i];

		if (head.len >= f->offset + f->len && memcmp(head.data + f->offset, f->magic, f->len) == 0)
			return f->name;
	}
	return NULL;
}

const char *text_foreign_format(struct span head)
{
	const char *archive = text_archive_format(head);

	if (archive != NULL)
		return archive;
	while (head.len > 0 && head.data[0] != '\0' && strchr(" \t\r\n", head.data[0]) != NULL)
		head = (struct span){ head.data + 1, head.len - 1 };
	for (size_t i = 0; i < sizeof documents / sizeof documents[0]; i++) {
		const struct format *f = &documents[i];

		if (head.len >= f->len && strncasecmp((const char *)head.data, f->magic, f->len) == 0)
			return f->name;
	}
	return NULL;
}
