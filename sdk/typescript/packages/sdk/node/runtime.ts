// Replaces `src/runtime.ts` in the build for Node.
import { randomFillSync } from 'node:crypto';
import { closeSync, openSync, readFileSync, readSync, statSync } from 'node:fs';

export { overHttp } from './http.js';
export const files = () => ({ openSync, readSync, closeSync, statSync });

const bytes = Buffer.alloc(16);
/** The descriptor of `/dev/urandom`, or null if it cannot be opened. */
let device: number | null | undefined;

/**
 * Returns 128 random bits as 32 hexadecimal digits. They come from the kernel, because `node:crypto`
 * keeps the state of its generator in memory, where the clones of a snapshot share it.
 */
export function randomHex(): string {
  if (device === undefined) device = openDevice();
  if (device === null) randomFillSync(bytes);
  else readSync(device, bytes, 0, bytes.length, null);
  return bytes.toString('hex');
}

function openDevice(): number | null {
  try {
    return process.platform === 'win32' ? null : openSync('/dev/urandom', 'r');
  } catch {
    return null;
  }
}

/** Returns the limit on open files, which only Linux reports. */
export function openFilesMax(): number | undefined {
  try {
    return (
      Number(/^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1]) || undefined
    );
  } catch {
    return undefined;
  }
}
