/**
 * Keeps locks and sessions alive, and detects their loss. Not public API.
 *
 * <p>The client's {@code Monitor} guards all state, unless a comment says otherwise.
 */
package sh.evermind.internal.lease;
