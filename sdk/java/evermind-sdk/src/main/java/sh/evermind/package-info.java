/**
 * Distributed locks with fencing tokens. Start with {@link sh.evermind.Evermind}.
 *
 * <p>Calls block, and an interrupt cancels them. Arguments must not be null. Invalid arguments
 * throw {@link IllegalArgumentException} before a request is sent, and failed calls throw an {@link
 * sh.evermind.errors.EvermindException}.
 */
package sh.evermind;
