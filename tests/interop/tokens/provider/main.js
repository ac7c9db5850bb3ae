// Usage: main.js PORT KEY_FILE... Runs an OpenID provider, and prints its URL. A missing key file is created.
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { basename } from 'node:path';

import { OAuth2Server } from 'oauth2-mock-server';

const [port, ...files] = process.argv.slice(2);
const server = new OAuth2Server();
for (const file of files) {
  if (existsSync(file)) await server.issuer.keys.add(JSON.parse(readFileSync(file, 'utf8')));
  else writeFileSync(file, JSON.stringify(await server.issuer.keys.generate('RS256', { kid: basename(file) })));
}
// By itself, the grant `client_credentials` has no subject, and lasts an hour.
server.service.on('beforeTokenSigning', ({ payload }, { body }) => {
  payload.sub = body.client_id;
  payload.exp = payload.iat + Number(body.lifetime);
});
await server.start(Number(port), '127.0.0.1');
console.log(server.issuer.url);
