/* SPDX-License-Identifier: Apache-2.0 */
/* `snapshot keygen`: creates a key pair for encrypted backups or an encrypted key file. An existing file is never
 * replaced, because it may be the only key that decrypts them. */
#include "cmd/cluster/snapshot_keygen.h"

#include "base/file.h"
#include "base/io_source.h"
#include "base/secret.h"
#include "ca/age_key.h"
#include "cli/cli.h"
#include "cli/interrupt.h"
#include "cli/terminal.h"
#include "cmd/commands.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static enum code write_all(struct io_file file, struct span text, struct err *err)
{
	struct io_writer out = io_to_file(&file);

	return out.write(out.ctx, text, err);
}

enum code snapshot_write_key(const char *path, struct span text, struct err *err)
{
	int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	enum code rc;

	if (fd < 0 && errno == EEXIST)
		return err_set(
			err, CODE_ALREADY_EXISTS,
			"\"%s\" already exists, and backups or a server may need the key in it; choose another path",
			path);
	if (fd < 0)
		return err_errno(err, CODE_INVALID_ARGUMENT, errno, "open", path);
	interrupt_removes(path);
	rc = write_all((struct io_file){ fd, path }, text, err);
	if (rc == CODE_OK && (fsync(fd) != 0 || !file_sync_parent(path)))
		rc = err_errno(err, CODE_INTERNAL, errno, "sync", path);
	close(fd);
	if (rc != CODE_OK)
		unlink(path);
	interrupt_removes(NULL);
	return rc;
}

static enum code write_to_stdout(struct span text, struct err *err)
{
	struct stat st;

	if (fstat(STDOUT_FILENO, &st) == 0 && S_ISREG(st.st_mode) && (st.st_mode & S_IROTH) != 0)
		terminal_say(
			"Warning: all users can read the file that receives the private key; run `chmod 600` on it");
	return write_all((struct io_file){ STDOUT_FILENO, "/dev/stdout" }, text, err);
}

static enum code run_keygen(struct cli *cli, const void *options __attribute__((unused)), struct err *err)
{
	OWN_AGE_IDENTITIES identities = { 0 };
	OWN_SECRET text = { 0 };
	char recipient[AGE_KEY_TEXT];
	const char *path;
	bool to_stdout;

	if (cli->rest.argc != 1)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "expected exactly one file for the private key; usage: " NAME " snapshot keygen FILE");
	path = cli->rest.argv[0];
	to_stdout = strcmp(path, "-") == 0;
	TRY(age_identities_generate(&identities, err));
	age_identity_format(identities.items, &text);
	TRY(to_stdout ? write_to_stdout(buf_span(&text), err) : snapshot_write_key(path, buf_span(&text), err));
	age_recipient_text(&identities.items->recipient, recipient);
	if (cli_json(cli))
		print_object(to_stdout ? stderr : stdout, J_STR("file", path), J_STR("recipient", recipient));
	else if (to_stdout)
		fprintf(stderr, "Public key: %s\n", recipient);
	else
		printf("Private key: %s\n"
		       "Public key : %s\n"
		       "\n"
		       "To encrypt backups, add the public key to `recipients` in a backup block. Store the private\n"
		       "key in two places other than the servers, because a backup cannot be restored without it.\n"
		       "\n"
		       "To encrypt a server's CA keys instead, name the private key file in encryption_key_file or\n"
		       "encryption_key_credential of KeyManager \"disk\". Do not use one key for both purposes.\n",
		       path, recipient);
	return CODE_OK;
}

struct keygen_options {
	struct cli_flags cli;
};

static const struct flag keygen_flags[] = { CLI_OUTPUT_FLAG(struct keygen_options), FLAG_END };
const struct cli_command cmd_snapshot_keygen = { { "snapshot keygen", keygen_flags, "FILE" },
						 sizeof(struct keygen_options),
						 run_keygen };
