/* SPDX-License-Identifier: Apache-2.0 */
/* RSA keys come from OpenSSL's generator, which runs on a worker thread and stops when its task is cancelled. */
#include "base/loop.h"
#include "base/task.h"
#include "ca/new_pair.h"
#include "lib/test.h"

#include <openssl/core_names.h>
#include <semaphore.h>

static struct {
	struct loop *loop;
	struct task *task;
	struct message start, cancel;
	sem_t task_ended;
	bool cancels;  /* the task is cancelled while the generator runs */
	int calls;     /* of the generator */
	bool on_loop;  /* the generator ran on the loop's thread */
	int result;    /* of the generator */
	enum code code;
	EVP_PKEY *key;
} run;

/* The Makefile links this program with --wrap, which also works with a static OpenSSL. */
int __real_EVP_PKEY_generate(EVP_PKEY_CTX *ctx, EVP_PKEY **key);
int __wrap_EVP_PKEY_generate(EVP_PKEY_CTX *ctx, EVP_PKEY **key);

int __wrap_EVP_PKEY_generate(EVP_PKEY_CTX *ctx, EVP_PKEY **key)
{
	run.calls++;
	run.on_loop = loop_self() != NULL;
	if (run.cancels && !run.on_loop) {
		loop_post(run.loop, &run.cancel);
		sem_wait(&run.task_ended);
		sem_post(&run.task_ended);
	}
	return run.result = __real_EVP_PKEY_generate(ctx, key);
}

static void make_key(void *arg __attribute__((unused)))
{
	run.code = new_pair(KEY_RSA_2048, &run.key, NULL);
	sem_post(&run.task_ended);
}

static void start_task(struct message *message __attribute__((unused)))
{
	run.task = task_spawn(run.loop, "key", make_key, NULL);
}

static void cancel_task(struct message *message __attribute__((unused)))
{
	task_cancel(run.task);
}

static void run_task(bool cancels)
{
	run = (typeof(run)){
		.loop = loop_new("test"), .start.deliver = start_task, .cancel.deliver = cancel_task, .cancels = cancels
	};
	sem_init(&run.task_ended, 0, 0);
	loop_start(run.loop);
	loop_post(run.loop, &run.start);
	sem_wait(&run.task_ended);
	sem_post(&run.task_ended);
	loop_stop(run.loop);
	loop_join(run.loop);
	loop_free(run.loop); /* waits for the worker thread, as a shutdown does */
	sem_destroy(&run.task_ended);
	CHECK_NUM(run.calls, 1);
	CHECK(!run.on_loop);
}

TEST(openssl_generates_the_key_off_the_loop)
{
	size_t exponent = 0;

	run_task(false);
	CHECK_NUM(run.code, CODE_OK);
	CHECK_NUM(EVP_PKEY_get_bits(run.key), 2048);
	CHECK_NUM(EVP_PKEY_get_size_t_param(run.key, OSSL_PKEY_PARAM_RSA_E, &exponent), 1);
	CHECK_NUM(exponent, 65537);
	EVP_PKEY_free(run.key);
}

TEST(cancelling_the_task_stops_the_generator)
{
	run_task(true);
	CHECK_NUM(run.code, CODE_CANCELLED);
	CHECK(run.key == NULL);
	CHECK(run.result <= 0);
}
