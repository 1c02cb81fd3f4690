/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KEYS_PROTOCOL_H
#define KEYS_PROTOCOL_H

#include "authority/slots.h"
#include "ca/key_manager.h"

/* The protocol between the server and the key process. Both are the same build, so it has no version. The key process
 * trusts nothing in a request, and no request names a file.
 *
 * The server opens a connection by passing one end of a SOCK_SEQPACKET pair through the control socket. A request is
 * one packet: a struct key_request, and then its data. The reply is a series of packets, each with an enum key_packet
 * as its first byte. A "field" in a reply is a 32-bit length and that many bytes. */

enum key_op {
	/* Request: `count` digests. Reply: a field for each signature. */
	KEY_OP_SIGN,
	KEY_OP_PING,
	/* Reads the KeyManager's files, and writes nothing. */
	KEY_OP_OPEN,
	/* Request: a node ID of KEY_NODE_SIZE bytes, then `count` times struct key_slot_claim. Reply: two fields for
	 * each key, its name and its public key. */
	KEY_OP_CLAIM,
	/* Generates and stores the next key of `slot`, with the enum key_type in `count`. Reply: the public key. */
	KEY_OP_PREPARE,
	/* The next key of `slot` becomes its current key. */
	KEY_OP_NOTED,
	/* Request: a name that begins with KEY_ACME_PREFIX. Reply: that private key, because TLS needs it. */
	KEY_OP_ACME_KEY,
	/* Reads the files of the upstream CA. */
	KEY_OP_OPEN_UPSTREAM,
	/* Request: the subject of a CA certificate for the key `key_id`. With a KeyManager outside the key process, the
	 * public key follows. Reply: fields with the error of the last reload, the chain, nothing, and the roots. */
	KEY_OP_CERTIFY,
	/* Copies the keys, and begins an encrypted stream. Request: `count` recipients. Reply: as for KEY_OP_CLAIM. */
	KEY_OP_BACKUP_BEGIN,
	/* These add the request's data to the stream, add the keys as a tar member, and end the stream. Each reply has
	 * the next bytes of the encrypted stream. */
	KEY_OP_BACKUP_DATA,
	KEY_OP_BACKUP_KEYS,
	KEY_OP_BACKUP_END,
	/* Reply: the result of upstream_root_ids. The certificates can be beside the key, or in the same file. */
	KEY_OP_UPSTREAM_ROOTS,
	/* Writes a deleted key file again. Reply: one byte if it has done so. */
	KEY_OP_CHECK_STORED,
	/* Fails if a shared ca_ttl lacks its approval (approval.h). */
	KEY_OP_CHECK_APPROVAL,
	KEY_OPS
};

struct key_request {
	uint32_t op, slot, count;
	uint8_t key_id[KEY_ID_SIZE];
	int64_t now_s;
};

struct key_slot_claim {
	uint8_t slot, key_id[KEY_ID_SIZE];
};

enum key_packet {
	KEY_PACKET_LOG,  /* a level, then the message, keys and values, each with a NUL */
	KEY_PACKET_PART, /* of a long reply */
	KEY_PACKET_LAST,
	KEY_PACKET_ERROR, /* an enum code in one byte, then the text */
};

enum { KEY_DATA_MAX = 32 << 10 /* of a request */, KEY_PACKET_MAX = 6 << 10 /* of a reply */ };
enum { KEY_NODE_SIZE = 37, KEY_CLAIMS_MAX = 1024 };

#endif
