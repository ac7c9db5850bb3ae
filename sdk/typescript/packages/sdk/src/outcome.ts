import type { JobOutcome } from './contract.js';

/** The longest `outcomeMessage` that the server allows, in bytes. */
const MESSAGE_MAX = 256;

export const SUCCESS: JobOutcome = { outcome: 'success' };

/** Returns the outcome of a routine that has thrown. It omits the error's text, which may have secrets. */
export function failureOf(error: unknown): JobOutcome {
  try {
    // A subclass that sets no `name` inherits "Error".
    const { name } = error instanceof Error && error.name !== 'Error' ? error : (error as object).constructor;
    return { outcome: 'failure', outcomeMessage: name };
  } catch {
    // Any value can be thrown, even null.
    return { outcome: 'failure' };
  }
}

/** Returns the message of an outcome in a form that the server accepts, or undefined if there is none. */
export function cleanMessage({ outcome, outcomeMessage }: JobOutcome): string | undefined {
  if (!outcome || typeof outcomeMessage !== 'string' || outcomeMessage === '') return undefined;
  const bytes = new TextEncoder().encode(outcomeMessage.slice(0, MESSAGE_MAX).replace(/\p{Cc}/gu, ' '));
  // With `stream`, the decoder holds back a character that was cut.
  return new TextDecoder().decode(bytes.subarray(0, MESSAGE_MAX), { stream: true });
}
