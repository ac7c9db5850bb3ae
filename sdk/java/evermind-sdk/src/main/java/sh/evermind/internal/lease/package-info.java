/**
 * Keeps locks and sessions alive, and detects their loss. Not public API.
 *
 * <p>Everything runs on the client's loop, except for the methods whose comment says otherwise.
 */
package sh.evermind.internal.lease;
