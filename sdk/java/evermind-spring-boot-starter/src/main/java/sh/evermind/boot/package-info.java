/** Evermind in Spring Boot 3 and 4: see {@link sh.evermind.boot.EvermindAutoConfiguration}. */
package sh.evermind.boot;
