/**
 * Evermind as the lock provider of ShedLock: see {@link sh.evermind.shedlock.EvermindLockProvider}.
 */
package sh.evermind.shedlock;
