/** The clocks, threads, timers and log of a client. Not public API. */
package sh.evermind.internal.runtime;
