/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_LIMITS_H
#define BASE_LIMITS_H

/* What a peer or a file can make us allocate or wait for. Checked before the memory is asked for. */
enum {
	LIMIT_MESSAGE = 4 << 20,  /* a gRPC message received (grpc-go's default) */
	LIMIT_DECODED = 64 << 20, /* memory that one message may take once decoded */
	LIMIT_INBOX = 16 << 20,   /* bytes of requests that a connection may have waiting here */
	LIMIT_BACKLOG =
		16 << 20, /* bytes of answers that a connection may have waiting here before its next call begins */
	LIMIT_HEADERS = 64 << 10,      /* the header list of one call */
	LIMIT_STREAMS = 1000,          /* calls at a time on one connection */
	LIMIT_CONNECTIONS = 100000,    /* at a time in the process; fewer where it may open fewer files */
	LIMIT_FILES_KEPT = 512,        /* descriptors that no client of the API gets: for members, the log, SQLite */
	LIMIT_TASKS = 20000,           /* at a time in the process: each has a stack */
	LIMIT_CALLS_TCP = 15000,       /* of these for calls over TCP, */
	LIMIT_CALLS_LOCAL = 2000,      /* and over the UNIX socket; the rest is the server's own */
	LIMIT_CALLS_CALLER = 4000,     /* for one SPIFFE ID */
	LIMIT_CALLS_RESERVE = 500,     /* beyond the limits for anonymous and local calls, for callers with few calls */
	LIMIT_AGENT_MEMORY = 64 << 20, /* of one agent: requests, responses, and what its handlers hold */
	LIMIT_AGENT_CONNECTIONS = 1024, /* of one agent */
	LIMIT_BATCH_ITEMS = 1 << 17,    /* of a batch RPC; a full message of the usual entry IDs has fewer */
	LIMIT_CALLER_PART = 16,         /* who has less than this part of the memory for requests is not refused any */
	LIMIT_NEWS = LIMIT_CONNECTIONS, /* connections on which agents wait for news; they take no task */
	LIMIT_SYNC_HASHES = 1 << 17,    /* entries and bundles that a request of News.Sync names */
	LIMIT_SYNC_KEYS = 500,          /* X509-SVIDs in one such request: the burst of the signing rate limit */
	LIMIT_SYNC_RESPONSE = 1 << 20,  /* bytes of entries and bundles in its response, unless there is only one */
	LIMIT_NEWS_CALLER = 4,          /* of one agent */
	LIMIT_NEWS_TOPICS = 4000000,    /* parents, aliases and selectors of all of them: 32 bytes each */
	LIMIT_SYNCS_KEPT =
		64 << 20, /* bytes of answers that are kept for agents that poll; the others' are made each time */
	LIMIT_SYNCS_KEPT_PART = 32, /* and no more than this part of the memory that the process may use */

	/* Anonymous callers, who show no client certificate: who attests for the first time, and anybody else. */
	LIMIT_ANON_CONNECTIONS = 3072, /* connections at a time in the process; fewer where there is little memory */
	LIMIT_ANON_CALLS = 2000,       /* for all of them */
	LIMIT_ANON_STREAMS = 100,      /* calls at a time on one connection */
	LIMIT_ANON_HEADERS = 16 << 10,
	LIMIT_ANON_MESSAGE = 256 << 10,
	LIMIT_ANON_BACKLOG = 64 << 10, /* as LIMIT_BACKLOG */
	LIMIT_ANON_MEMORY = 64 << 20,  /* requests and answers of all of them that wait here */
	LIMIT_ANON_MS = 10000,         /* until the first message of a call is here, whole */
	LIMIT_ANON_LEAVE_MS = 30000,   /* for calls in flight after a connection was told to go */
	LIMIT_OUTBOX = 1 << 20,        /* bytes queued to a slow reader before its stream waits */
	LIMIT_HANDSHAKE_MS = 20000,    /* a connection that has not finished its TLS handshake by then is closed */
	LIMIT_CHAIN = 10,              /* certificates in a peer's chain */
	LIMIT_CONFIG = 1 << 20,        /* a configuration file */
	LIMIT_CONFIG_DEPTH = 64,       /* blocks within blocks */
	LIMIT_INPUT = 64 << 20,        /* a file that a command reads */
	LIMIT_KEY_ID = 256,            /* the name of a JWT key that goes into the own bundle */
	LIMIT_BUNDLE = 2 << 20,        /* the own bundle, for who adds to it by the API: agents read 4 MiB */
	LIMIT_COMMAND = 1 << 20,       /* one command (availability.md V7) */
	LIMIT_BATCH_BYTES = 256 << 10, /* a batch is closed at this size or count */
	LIMIT_BATCH_COMMANDS = 1024,
	LIMIT_QUEUE_BYTES = 64 << 20, /* commands that wait for their turn, all together */
	LIMIT_WAIT_LEADER_MS = 10000, /* V7 */
	LIMIT_STOP_MS = 10000,        /* calls in flight at a graceful stop */
};

#endif
