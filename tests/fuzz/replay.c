/* SPDX-License-Identifier: Apache-2.0 */
/* Runs a target of this folder without clang's fuzzer: on every sample, on each of its beginnings, and on INPUTS
 * mutated samples. The same SEED makes the same inputs. An input that crashes the target, or takes a second of CPU time,
 * is written to the file FAILED.
 *
 * fuzz_NAME INPUTS SEED FAILED SAMPLE... */
#include <fcntl.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include <sanitizer/common_interface_defs.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { SAMPLES_MAX = 4096, LONGEST = 1 << 16 };

struct input {
	uint8_t *data;
	size_t len;
};

static struct input samples[SAMPLES_MAX], now;
static size_t n_samples;
static const char *failed;
static uint64_t random_state;

static void leave_input(void)
{
	int fd = open(failed, O_WRONLY | O_CREAT | O_TRUNC, 0600);

	if (fd >= 0 && write(fd, now.data, now.len) == (ssize_t)now.len)
		close(fd);
}

static void on_abort(int number)
{
	(void)number;
	leave_input();
	_exit(1);
}

static size_t below(size_t n)
{
	random_state ^= random_state << 13;
	random_state ^= random_state >> 7;
	random_state ^= random_state << 17;
	return n == 0 ? 0 : (size_t)(random_state >> 11) % n;
}

static void read_sample(const char *path)
{
	struct input *sample = &samples[n_samples++];
	FILE *file = fopen(path, "r");

	if (file == NULL || n_samples == SAMPLES_MAX) {
		perror(path);
		exit(2);
	}
	sample->data = malloc(LONGEST);
	sample->len = fread(sample->data, 1, LONGEST, file);
	fclose(file);
}

static double cpu_s(void)
{
	struct timespec now_;

	clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &now_);
	return (double)now_.tv_sec + (double)now_.tv_nsec / 1e9;
}

/* A copy of just this size, so that a look beyond its end is seen. */
static void run(const uint8_t *data, size_t len)
{
	double began;

	now.data = malloc(len + (len == 0));
	now.len = len;
	memcpy(now.data, data, len);
	began = cpu_s();
	LLVMFuzzerTestOneInput(now.data, now.len);
	if (cpu_s() - began > 1) {
		fprintf(stderr, "an input of %zu bytes takes more than a second\n", len);
		abort();
	}
	free(now.data);
}

static void change(struct input *input)
{
	static const uint8_t edges[] = { 0, 1, 0x7f, 0x80, 0xff, '"', '{', '/', '.', '%', ' ', '\n' };
	const struct input *other = &samples[below(n_samples)];
	size_t at = below(input->len), n = 1 + below(8), from = below(other->len);

	if (input->len == 0 || input->len + 64 > LONGEST)
		return;
	if (n > input->len - at)
		n = input->len - at;
	switch (below(7)) {
	case 0:
		input->data[at] ^= (uint8_t)(1 << below(8));
		break;
	case 1:
		input->data[at] = edges[below(sizeof edges)];
		break;
	case 2:
		input->data[at] = (uint8_t)below(256);
		break;
	case 3: /* some are gone */
		memmove(input->data + at, input->data + at + n, input->len - at - n);
		input->len -= n;
		break;
	case 4: /* some are there twice */
		memmove(input->data + at + n, input->data + at, input->len - at);
		input->len += n;
		break;
	case 5: /* some are those of another sample */
		if (n > other->len - from)
			n = other->len - from;
		memcpy(input->data + at, other->data + from, n);
		break;
	default:
		input->len = at;
	}
}

int main(int argc, char **argv)
{
	struct input input = { malloc(LONGEST), 0 };
	long inputs = argc > 4 ? strtol(argv[1], NULL, 10) : 0;

	if (argc < 5) {
		fprintf(stderr, "usage: %s INPUTS SEED FAILED SAMPLE...\n", argv[0]);
		return 2;
	}
	random_state = strtoull(argv[2], NULL, 10) * 2654435761u + 1;
	failed = argv[3];
	signal(SIGABRT, on_abort);
	__sanitizer_set_death_callback(leave_input);
	for (int i = 4; i < argc; i++)
		read_sample(argv[i]);
	for (size_t i = 0; i < n_samples; i++) {
		run(samples[i].data, samples[i].len);
		for (size_t len = 0; len < samples[i].len && len < 2000; len++)
			run(samples[i].data, len);
	}
	for (long i = 0; i < inputs; i++) {
		const struct input *sample = &samples[below(n_samples)];

		memcpy(input.data, sample->data, sample->len);
		input.len = sample->len;
		for (size_t changes = 1 + below(4); changes > 0; changes--)
			change(&input);
		run(input.data, input.len);
	}
	printf("%ld inputs\n", inputs);
	free(input.data);
	for (size_t i = 0; i < n_samples; i++)
		free(samples[i].data);
	return 0;
}
