// The functions that depend on the runtime. The build for Node replaces this module with
// `node/runtime.ts` (see `tsdown.config.ts`).
import { builtin } from './client/environment.js';
import type { Sender } from './http/sender.js';
import type { ConnectionOptions } from './http/options.js';
import type { Files } from './setting.js';

/** Creates a sender on `node:http`, if the runtime is Node. */
export const overHttp = undefined as ((options: ConnectionOptions) => Sender) | undefined;

/** Returns the file system, if the runtime has one. */
export const files = () => builtin('node:fs') as Files | undefined;

/** Returns 128 random bits as 32 hexadecimal digits. Keeps none in advance: clones would share them. */
export function randomHex(): string {
  const words = crypto.getRandomValues(new Uint16Array(8));
  return Array.from(words, (word) => word.toString(16).padStart(4, '0')).join('');
}

/** Returns the limit on open files, if it is known. */
export function openFilesMax(): number | undefined {
  return undefined;
}
