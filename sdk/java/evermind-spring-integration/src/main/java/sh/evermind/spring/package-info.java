/**
 * Evermind as a lock registry of Spring Integration: see {@link
 * sh.evermind.spring.EvermindLockRegistry}.
 */
package sh.evermind.spring;
