#!/usr/bin/env node
// SPDX-License-Identifier: Apache-2.0
// usage: serve.mjs PORT CERT KEY
// An issuer at https://localhost:PORT. The client "job" gets a JWT by the client credentials grant. The parameter
// `resource` is the audience, and the header X-Claims has further claims as JSON.
import { generateKeyPairSync } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:https';
import Provider from 'oidc-provider';

const [port, cert, key] = process.argv.slice(2);
const provider = new Provider(`https://localhost:${port}`, {
  jwks: { keys: [generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey.export({ format: 'jwk' })] },
  clients: [{ client_id: 'job', client_secret: 'secret', grant_types: ['client_credentials'], response_types: [] }],
  features: {
    clientCredentials: { enabled: true },
    resourceIndicators: { getResourceServerInfo: (_, audience) => ({ audience, scope: '', accessTokenFormat: 'jwt' }) },
  },
  ttl: { ClientCredentials: 3600 },
  formats: { customizers: { jwt: (ctx, _, jwt) => Object.assign(jwt.payload, JSON.parse(ctx.get('X-Claims'))) } },
});
createServer({ cert: readFileSync(cert), key: readFileSync(key) }, provider.callback())
  .listen(port, '127.0.0.1', () => console.log('listening'));
