import type { Sender } from './exchange.js';

/**
 * Creates a sender that is faster than `fetch`, if the runtime has one. The build for Node replaces
 * this module with `node/native.ts` (see `tsdown.config.ts`).
 */
export const native = undefined as (() => Sender) | undefined;
