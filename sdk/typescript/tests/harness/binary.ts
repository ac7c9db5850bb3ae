import { existsSync, statSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

const ROOT = new URL('../../../../', import.meta.url);

/** The server's binary: EVERMIND_BIN, or the one that cargo built here last. */
export function binary(): string {
  const named = process.env['EVERMIND_BIN'];
  const target = process.env['CARGO_TARGET_DIR'];
  const places = named
    ? [named]
    : [target === undefined ? new URL('target/', ROOT) : new URL(`file://${target}/`)].flatMap((directory) =>
        ['release', 'debug'].map((profile) => fileURLToPath(new URL(`${profile}/evermind`, directory))),
      );
  const built = places.filter((place) => existsSync(place));
  const [found] = built.sort((a, b) => statSync(b).mtimeMs - statSync(a).mtimeMs);
  if (found === undefined) {
    throw new Error(
      `no server binary at ${places.join(' or ')}; build one with \`cargo build\`, or set EVERMIND_BIN`,
    );
  }
  return found;
}
