/**
 * Sends calls to a cluster: numbered operations, retries, failover and batches. Not public API.
 *
 * <p>All mutable state belongs to the thread of the client's {@link Loop}, so it needs no locks.
 * Times are ms of the monotonic clock, as doubles, so that an unlimited wait is infinity.
 */
package sh.evermind.internal.http;
